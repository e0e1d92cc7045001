title: Flowise
package: flowise
description: Builds AI agents and chatbots visually.
website: https://docs.flowiseai.com/configuration/environment-variables
license: Apache-2.0; its code for logins and workspaces has a commercial licence, and more than one user needs a key
memory: 1G
installMemory: 2500M
mail:
  SMTP_URL: "{smtp.url}"
  SENDER_EMAIL: "{smtp.from}"
files:
  mail.cjs: |
    // Connects to SMTP_URL, which unlike Flowise's variables can refuse a mail server that doesn't offer STARTTLS.
    const { SMTP_URL } = process.env;
    if (SMTP_URL) {
      const nodemailer = require(require.resolve('nodemailer', { paths: [require.resolve('flowise')] }));
      const { createTransport } = nodemailer;
      nodemailer.createTransport = (options) => createTransport(options.host === 'ood' ? SMTP_URL : options);
      Object.assign(process.env, { SMTP_HOST: 'ood', SMTP_PORT: '25', SMTP_USER: 'ood', SMTP_PASSWORD: 'ood' });
    }
settings:
  node: "24"
  # Its other packages' scripts download browsers and libraries, for a few optional nodes.
  installCommand: npm install --ignore-scripts && npm rebuild sqlite3
  script: node_modules/flowise/bin/run
  args: [start]
  nodeArgs: [--require, ./mail.cjs]
  env:
    APP_URL: "{url}"
    SECRETKEY_PATH: "{data}/.flowise"
    LOG_PATH: "{data}/.flowise/logs"
  shared: [.flowise/]
  overlap: false
  listenTimeout: 5m
  healthPath: /api/v1/ping
  adminProbe: POST /api/v1/auth/resolve {}
  adminProbeAnswer: 200 /organization-setup
guide:
  login: |
    `sudo ood start {app}` prints a private link, which needs HTTPS for the login. Create the administrator's account there,
    then run `sudo ood publish {app}`. Anyone who knows a flow's ID can then run it, unless you assign it an API key.
  users: |
    The free edition has one account. Give other programs an API key.
  files: |
    The SQLite database, uploads and the key that encrypts credentials are in `.flowise/`, which is also `~/.flowise`, and
    survive updates.

    ```sh
    sudo ood run {app} -- ls .flowise
    ```
  configuration: |
    It is configured by variables:

    ```sh
    sudo ood env {app} FLOWISE_FILE_SIZE_LIMIT=100mb
    ```

    Nodes that need a download of their own, such as Faiss, Couchbase, Puppeteer and Playwright, aren't set up. For Faiss,
    add `faiss-node` to the end of the setting `installCommand`, and run `sudo ood update {app}`.
  mail: |
    `sudo ood mail enable {app}` lets it send password resets.
  moving: |
    Stop both. This covers its default database, SQLite. Without the old `encryption.key`, stored credentials are lost: if
    it isn't in that directory, copy it there first, or set `FLOWISE_SECRETKEY_OVERWRITE` as before.

    ```sh
    sudo tar -cC /home/USER/.flowise . | sudo ood run {app} -- tar -xC .flowise
    sudo ood start {app}
    ```
