title: Directus
package: directus
description: Headless CMS, with an API for your database.
website: https://directus.io/docs/configuration/intro
memory: 1G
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
settings:
  node: "22"
  script: node_modules/directus/cli.js
  args: [start]
  releaseCommand: directus bootstrap
  env:
    PUBLIC_URL: "{url}"
    # It answers 503 just after a start. ood queues requests instead.
    PRESSURE_LIMITER_ENABLED: "false"
  shared: [uploads/, extensions/]
  listenTimeout: 2m
  healthPath: /server/ping
  setupPath: /admin/
  adminProbe: GET /server/info
  adminProbeAnswer: 200 "setup":{
detected:
  script: start.mjs
  env:
    PUBLIC_URL: "{url}"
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
