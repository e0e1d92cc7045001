title: Unleash
package: unleash-server
description: Feature flags for your own software.
website: https://docs.getunleash.io/deploy/configuring-unleash
license: AGPL-3.0-or-later
memory: 500M
installMemory: 600M
note: log in as admin
password: UNLEASH_DEFAULT_ADMIN_PASSWORD
secrets: [UNLEASH_SECRET, UNLEASH_DEFAULT_ADMIN_PASSWORD]
database: postgres
databases:
  postgres:
    DATABASE_URL: "{postgres.url}"
    DATABASE_SSL: "false"
mail:
  EMAIL_HOST: "{smtp.host}"
  EMAIL_SENDER: "{smtp.from}"
  SMTP_URL: "{smtp.url}"
files:
  mail.cjs: |
    // Connects to SMTP_URL, which unlike Unleash's variables can refuse a mail server that doesn't offer STARTTLS.
    const { SMTP_URL } = process.env;
    if (SMTP_URL) {
      const nodemailer = require('nodemailer');
      const { createTransport } = nodemailer;
      nodemailer.createTransport = () => createTransport(SMTP_URL);
    }
settings:
  node: "24"
  script: node_modules/unleash-server/dist/server.js
  nodeArgs: [--require, ./mail.cjs]
  env:
    TZ: UTC
    UNLEASH_URL: "{url}"
    UNLEASH_DEFAULT_ADMIN_USERNAME: admin
  waitForDump: true # it migrates when it starts
  listenTimeout: 5m
  healthPath: /health
  adminProbe: POST /auth/simple/login {"username":"admin","password":"unleash4all"}
guide:
  login: |
    `sudo ood start {app}` prints a private link. Log in as `admin`, with the password from
    `sudo ood run {app} -- printenv UNLEASH_DEFAULT_ADMIN_PASSWORD`. Then run `sudo ood publish {app}`, so that your
    software can connect. A clone's users, including `admin`, have their original passwords.
  users: |
    Add them under Admin settings, Users. Without mail, pass on the invitation link that it shows.
  files: |
    It has none; everything is in its database.
  configuration: |
    Set the variables from its manual with `ood env`.

    ```sh
    sudo ood env {app} LOG_LEVEL=info
    ```
  mail: |
    `sudo ood mail enable {app}` lets it send invitations and password resets.
  moving: |
    Stop the old server, and dump its database with `pg_dump -Fc DATABASE > unleash.dump`. After `ood init`, with the same
    or a newer version of Unleash, load it; your old logins and API tokens then apply.

    ```sh
    sudo ood database load {app} unleash.dump
    sudo ood start {app}
    ```
