title: Ghost
package: ghost
description: Blog, newsletter and memberships.
website: https://docs.ghost.org/config
note: 'it sends no email until you give it a mail server: https://docs.ghost.org/config#mail'
memory: 1G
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
settings:
  node: "22"
  script: index.js
  # Creates the content directory, and updates the bundled themes beside the owner's.
  releaseCommand: cp -RT --no-preserve=mode content "$paths__contentPath"
  env:
    url: "{url}"
    server__port: "{port}"
    paths__contentPath: "{data}/content"
    logging__transports: '["stdout"]'
    # It emails a code for each new browser, which locks the owner out until mail is set up.
    security__staffDeviceVerification: "false"
  overlap: false
  listenTimeout: 5m
  healthPath: /ghost/api/admin/site/
  setupPath: /ghost/
  adminProbe: GET /ghost/api/admin/authentication/setup/
  adminProbeAnswer: 200 "status":false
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
