title: Directus
package: directus
description: Headless CMS, with an API for your database.
website: https://directus.io/docs/configuration/intro
license: MSCL-1.0-GPL; without a key, 3 seats, 25 collections, 5 flows and no single sign-on
memory: 1G
installMemory: 1100M
secrets: [SECRET]
database: postgres
databases:
  postgres:
    DB_CLIENT: pg
    DB_HOST: "{postgres.host}"
    DB_PORT: "{postgres.port}"
    DB_DATABASE: "{postgres.database}"
    DB_USER: "{postgres.user}"
    DB_PASSWORD: "{postgres.password}"
  sqlite:
    DB_CLIENT: sqlite3
    DB_FILENAME: "{data}/data.db"
mail:
  EMAIL_TRANSPORT: smtp
  EMAIL_FROM: "{smtp.from}"
  EMAIL_SMTP_HOST: "{smtp.host}"
  EMAIL_SMTP_PORT: "{smtp.port}"
  EMAIL_SMTP_SECURE: "{smtp.secure}"
  EMAIL_SMTP_IGNORE_TLS: "{smtp.plaintext}"
  EMAIL_SMTP_USER: "string:{smtp.user}"
  # Only start.mjs reads these, so Directus never has the password without the demand for TLS.
  SMTP_PASSWORD: "{smtp.password}"
  SMTP_REQUIRE_TLS: "{smtp.starttls}"
files:
  start.mjs: |
    // Starts Directus, which has no variable to refuse a mail server that doesn't offer STARTTLS.
    const { env } = process;
    if (env.SMTP_PASSWORD) {
      env.EMAIL_SMTP_PASSWORD ??= `string:${env.SMTP_PASSWORD}`;
    }
    if (env.SMTP_REQUIRE_TLS === 'true') {
      const { default: getMailer } = await import('@directus/api/mailer');
      Object.assign(getMailer().transporter.options ?? {}, { requireTLS: true });
    }
    await import('./node_modules/directus/cli.js');
settings:
  node: "22" # it depends on isolated-vm 5, which doesn't compile for a later one
  script: start.mjs
  args: [start]
  releaseCommand: directus bootstrap
  env:
    PUBLIC_URL: "{url}"
    # It answers 503 just after a start. ood queues requests instead.
    PRESSURE_LIMITER_ENABLED: "false"
    TEMP_PATH: node_modules/.cache/directus # its default is read-only
  shared: [uploads/, extensions/, templates/]
  listenTimeout: 2m
  healthPath: /server/ping
  setupPath: /admin/
  adminProbe: GET /server/info
  adminProbeAnswer: 200 "setup":{
guide:
  login: |
    `sudo ood start {app}` prints a private link. Create the administrator's account there, then run
    `sudo ood publish {app}`.
  users: |
    Add them in the User Directory; invitations need mail. To reset a password, run
    `sudo ood run {app} -- directus users passwd --email ADDRESS --password PASSWORD`.
  files: |
    Files are in `uploads/`, extensions in `extensions/`, and email templates in `templates/`. All survive updates.

    ```sh
    sudo ood run {app} -- ls uploads
    ```
  configuration: |
    Set the variables from its manual with `ood env`. Don't add a `.env` file, which would overrule ood's values. A clone
    has its own `SECRET`, so enter the keys for AI providers and other services there again.

    ```sh
    sudo ood env {app} CORS_ENABLED=true
    ```
  mail: |
    `sudo ood mail enable {app}` lets it send invitations, password resets and the mail of flows.
  moving: |
    Stop the old server, and dump its PostgreSQL database with `pg_dump -Fc DATABASE > directus.dump`. After `ood init`,
    with the same or a newer version of Directus:

    ```sh
    sudo tar -cC /OLD/DIRECTUS/uploads . | sudo ood run {app} -- tar -xC uploads
    sudo tar -cC /OLD/DIRECTUS/extensions . | sudo ood run {app} -- tar -xC extensions
    sudo ood database load {app} directus.dump
    sudo ood run {app} -- directus database migrate:latest
    sudo ood env {app} SECRET=OLD_VALUE
    sudo ood start {app}
    ```
detected:
  script: start.mjs
  env:
    PUBLIC_URL: "{url}"
    TEMP_PATH: node_modules/.cache/directus
  makesDatabase: true
  persistent: [uploads/, extensions/]
  files:
    start.mjs: |
      // Starts Directus once its data base is ready, with a secret that stays.
      import { spawn } from 'node:child_process';
      import { randomBytes } from 'node:crypto';
      import { once } from 'node:events';
      import { existsSync, readFileSync, writeFileSync } from 'node:fs';

      const { env } = process;
      if (!existsSync('.env')) {
        const secret = `${env.HOME}/secret`;
        if (!existsSync(secret)) {
          writeFileSync(secret, randomBytes(32).toString('hex'), { mode: 0o600 });
        }
        env.SECRET ??= readFileSync(secret, 'utf8');
        env.DB_CLIENT ??= 'sqlite3';
        env.DB_FILENAME ??= `${env.HOME}/data.db`;
      }
      const program = 'node_modules/directus/cli.js';
      const [status] = await once(
        spawn(process.execPath, [program, 'bootstrap'], { stdio: 'inherit' }),
        'exit',
      );
      if (status !== 0) {
        process.exit(status ?? 1);
      }
      process.argv.splice(2, 0, 'start');
      await import(`./${program}`);
