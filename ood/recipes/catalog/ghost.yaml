title: Ghost
package: ghost
description: Blog, newsletter and memberships.
website: https://docs.ghost.org/config
license: MIT
note: 'members sign up by mail. For mail, files, or moving a blog in: ood help ghost'
memory: 1G
installMemory: 1100M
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
mail:
  mail__transport: SMTP
  mail__from: "{smtp.from}"
  mail__options__url: "{smtp.url}"
  security__staffDeviceVerification: "true"
rename:
  content: bundled-content
files:
  config.production.json: |
    {}
settings:
  node: "24"
  script: index.js
  # Creates the content directory, and updates the bundled themes, for which Ghost-CLI has symlinks.
  releaseCommand: >-
    for theme in casper source; do test ! -L "$paths__contentPath/themes/$theme" || rm "$paths__contentPath/themes/$theme"; done;
    cp -RT --no-preserve=mode bundled-content "$paths__contentPath"
  shared: [content/, config.production.json]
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
guide:
  login: |
    `sudo ood start {app}` prints a private link. Create the owner's account there, then run `sudo ood publish {app}`.
    Staff log in at `/ghost/`.
  users: |
    Invite staff under Settings, Staff. Readers sign up as members on the blog itself. Both need mail.
  files: |
    Images, media and themes are in `content/`, and survive updates. Updates replace the themes Casper and Source, so
    edit a copy with another name.

    ```sh
    sudo ood run {app} -- ls content/images
    ```
  configuration: |
    `config.production.json` survives updates. Variables overrule it, and ood sets those for the URL, the port, the
    database, the content path and logging: see `sudo ood env {app}`.

    ```sh
    sudo ood run {app} -- tee config.production.json < my-config.json
    sudo ood restart {app}
    ```

    The social web (ActivityPub) doesn't work, because it needs a separate service; turn it off under Settings, Network.
  mail: |
    `sudo ood mail enable {app}` lets it send sign-in links, invitations and password resets, and turns on the
    verification of staff logins by email. Members' mail comes from `noreply@` at the blog's domain; if your mail server
    refuses that sender, change the support address in the settings of the signup portal. Newsletters need Mailgun
    instead: see Settings, Mailgun.
  moving: |
    On the old server, update to the newest Ghost 5 or to 6. Then stop it, and export it; its `config.production.json`
    names the database.

    ```sh
    sudo mysqldump --single-transaction --no-tablespaces DATABASE > ghost.sql
    sudo tar -cf content.tar -C /var/www/ghost/content --exclude=./themes/casper --exclude=./themes/source --exclude=./logs .
    ```

    Copy both files here. After `ood init`, with the same or a newer version of Ghost:

    ```sh
    sudo ood run {app} -- tar -xC content < content.tar
    sudo ood database load {app} ghost.sql
    sudo ood mail enable {app}
    sudo ood start {app}
    ```

    Open the private link, log in with your old password, and then run `sudo ood publish {app}`. ood converts a MySQL 8
    dump for MariaDB.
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
