title: Parse Server
package: parse-server
description: Backend for mobile and web apps.
website: https://docs.parseplatform.org/parse-server/guide/
memory: 500M
note: 'its API is at /parse; to see the application ID and the master key: ood run {app} -- printenv PARSE_SERVER_APPLICATION_ID PARSE_SERVER_MASTER_KEY'
secrets: [PARSE_SERVER_APPLICATION_ID, PARSE_SERVER_MASTER_KEY, PARSE_SERVER_MAINTENANCE_KEY]
database: mongodb
databases:
  mongodb:
    PARSE_SERVER_DATABASE_URI: "{mongodb.url}"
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
  shared: [cloud/]
  listenTimeout: 2m
  healthPath: /parse/health
  setupPath: /parse/health
  adminProbe: GET /parse/schemas
