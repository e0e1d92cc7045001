title: Parse Server
package: parse-server
description: Backend for mobile and web apps.
website: https://docs.parseplatform.org/parse-server/guide/
license: Apache-2.0
memory: 500M
installMemory: 500M
note: 'its API is at /parse; to see the application ID and the master key: ood run {app} -- printenv PARSE_SERVER_APPLICATION_ID PARSE_SERVER_MASTER_KEY. Other computers can use that key only if they are in PARSE_SERVER_MASTER_KEY_IPS'
secrets: [PARSE_SERVER_APPLICATION_ID, PARSE_SERVER_MASTER_KEY, PARSE_SERVER_MAINTENANCE_KEY]
database: mongodb
databases:
  mongodb:
    PARSE_SERVER_DATABASE_URI: "{mongodb.url}"
  postgres:
    PARSE_SERVER_DATABASE_URI: "{postgres.url}"
    PARSE_SERVER_FILES_ADAPTER: "@parse/fs-files-adapter" # its default needs MongoDB
files:
  cloud/main.js: |
    // Your Cloud Code.
settings:
  node: "24"
  # It uses internals of router that 2.3 has changed, which breaks batches and Cloud Code's queries.
  installCommand: npm install --omit=dev --save-exact router@2.2.0
  script: node_modules/parse-server/bin/parse-server
  env:
    PARSE_SERVER_URL: http://127.0.0.1:{port}/parse
    PARSE_PUBLIC_SERVER_URL: "{url}/parse"
    PARSE_SERVER_CLOUD: cloud/main.js
    PARSE_SERVER_LOGS_FOLDER: "null"
  shared: [cloud/, files/]
  listenTimeout: 2m
  healthPath: /parse/health
  setupPath: /parse/health
  adminProbe: GET /parse/schemas
guide:
  login: |
    It has no web interface, only an API at `/parse`, which clients can reach after `sudo ood publish {app}`. The master
    key works only on this server, until you list other addresses, such as your dashboard's:

    ```sh
    sudo ood run {app} -- printenv PARSE_SERVER_APPLICATION_ID PARSE_SERVER_MASTER_KEY
    sudo ood env {app} PARSE_SERVER_MASTER_KEY_IPS=127.0.0.1,::1,192.0.2.7
    ```
  users: |
    Anyone who knows the application ID can sign up through the API. Restrict that with the class-level permissions of `_User`.
  files: |
    Cloud Code begins at `cloud/main.js`. Uploads are in MongoDB, or in `files/` after `ood init` with `--database postgres`.
    Both directories survive updates.
  configuration: |
    Set its options as variables with `sudo ood env {app} NAME=VALUE`; `sudo ood run {app} -- parse-server --help` lists them.
    With PostgreSQL, its makers support version 16 and later, and queries by location need `postgis` in the setting
    `postgresExtensions`.
  mail: |
    It sends none without an adapter, and includes none. Add one to the setting `extraPackages`, and configure it in
    `PARSE_SERVER_EMAIL_ADAPTER`.
  moving: |
    Stop the old server, and dump its database with `mongodump --db DATABASE --archive=parse.dump`, or with `pg_dump -Fc`.
    Clients need the old application ID. After `ood init`, with the same kind of database:

    ```sh
    sudo ood database load {app} parse.dump
    sudo tar -cC /OLD/cloud . | sudo ood run {app} -- tar -xC cloud
    sudo ood env {app} PARSE_SERVER_APPLICATION_ID=OLD_ID PARSE_SERVER_MASTER_KEY=OLD_KEY
    sudo ood start {app}
    ```
