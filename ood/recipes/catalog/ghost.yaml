title: Ghost
package: ghost
database: mariadb
databases:
  mariadb:
    database__client: mysql
    database__connection__host: "{mariadb.host}"
    database__connection__port: "{mariadb.port}"
    database__connection__database: "{mariadb.database}"
    database__connection__user: "{mariadb.user}"
    database__connection__password: "{mariadb.password}"
  sqlite:
    database__client: sqlite3
    database__connection__filename: "{data}/ghost.db"
detected:
  script: index.js
  env:
    url: "{url}"
    server__port: "{port}"
    database__client: sqlite3
    database__connection__filename: "{data}/ghost.db"
  makesDatabase: true
  health: /
  persistent: [content/data/, content/files/, content/images/, content/media/, content/settings/]
