title: Unleash
package: unleash-server
description: Feature flags for your own software.
website: https://docs.getunleash.io/deploy/configuring-unleash
memory: 500M
note: 'log in as admin; to see the first password: ood run {app} -- printenv UNLEASH_DEFAULT_ADMIN_PASSWORD'
secrets: [UNLEASH_SECRET, UNLEASH_DEFAULT_ADMIN_PASSWORD]
database: postgres
databases:
  postgres:
    DATABASE_URL: "{postgres.url}"
    DATABASE_SSL: "false"
settings:
  node: "22"
  script: node_modules/unleash-server/dist/server.js
  env:
    TZ: UTC
    UNLEASH_URL: "{url}"
    UNLEASH_DEFAULT_ADMIN_USERNAME: admin
  waitForDump: true # it migrates when it starts
  listenTimeout: 5m
  healthPath: /health
  adminProbe: POST /auth/simple/login {"username":"admin","password":"unleash4all"}
