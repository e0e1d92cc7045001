title: MeshCentral
description: Remote desktop and device management.
website: https://ylianst.github.io/MeshCentral/
package: meshcentral
note: 'it works only over HTTPS; if the link has http://, it needs a certificate: ood help https'
license: Apache-2.0
memory: 300M
installMemory: 450M
secrets: [SESSION_KEY]
mail:
  SMTP_URL: "{smtp.url}"
  SMTP_FROM: "{smtp.from}"
settings:
  node: "24"
  # It installs missing modules at its start, when its code is read-only. Older versions lack otplib,
  # and mail needs the exact version of Nodemailer that it names.
  installCommand: >-
    npm install && (test -d node_modules/otplib || npm install -E otplib@12.0.1) &&
    npm install -E $(grep -om1 'nodemailer@[0-9.]*' node_modules/meshcentral/meshcentral.js)
  script: start.cjs
  nodeArgs: [--disable-proto=delete]
  env:
    SERVER_URL: "{url}"
  shared: [meshcentral-data/, meshcentral-files/, meshcentral-recordings/, meshcentral-web/]
  overlap: false # its database is a set of files
  listenTimeout: 5m # it first creates certificates and signs its agents
  healthPath: /health.ashx
  setupPath: /login
  adminProbe: GET /login
  adminProbeAnswer: 200 var newAccount = 'true' # the first account is the administrator
files:
  meshcentral-data/config.json: |
    {
      "settings": {
        "WANonly": true,
        "tlsOffload": "127.0.0.1,::1",
        "redirPort": 0,
        "mpsPort": 0,
        "exactPorts": true,
        "selfUpdate": false,
        "autoBackup": false,
        "agentTimeStampServer": false,
        "agentPong": 50,
        "browserPong": 50
      },
      "domains": { "": { "newAccounts": false } }
    }
  start.cjs: |
    // Adds the app's address to its configuration, and starts it without its own supervisor.
    const config = require('./meshcentral-data/config.json');

    const { settings, domains } = config;
    const url = new URL(process.env.SERVER_URL);
    settings.port = Number(process.env.PORT);
    settings.cert ??= url.hostname;
    settings.aliasPort ??= Number(url.port || 443);
    settings.sessionKey ??= process.env.SESSION_KEY;
    if (url.protocol === 'https:') {
      domains[''].certUrl ??= url.origin; // agents verify the proxy's certificate
    }
    const { SMTP_URL, SMTP_FROM } = process.env;
    if (SMTP_URL) {
      // Unlike its own options, the URL can refuse a mail server that doesn't offer STARTTLS.
      const nodemailer = require('nodemailer');
      const { createTransport } = nodemailer;
      config.smtp = { name: 'ood', host: new URL(SMTP_URL).hostname, from: SMTP_FROM };
      nodemailer.createTransport = (options) => createTransport(options.name === 'ood' ? SMTP_URL : options);
    }
    process.argv.push('--launch');
    require('meshcentral').mainStart();
    process.stdin.removeAllListeners('end');
guide:
  login: |
    `sudo ood start {app}` prints a private link, which needs HTTPS. The first account that you create there is the
    administrator. Then run `sudo ood publish {app}`, so that agents can connect.
  users: |
    Add them under My Users. Nobody else can register, unless you set `newAccounts` in the configuration.
  files: |
    The database and certificates are in `meshcentral-data/`, users' files in `meshcentral-files/`, recordings in
    `meshcentral-recordings/`, and your own pages in `meshcentral-web/`. All survive updates.
  configuration: |
    Edit `meshcentral-data/config.json`, which survives updates, and run `sudo ood restart {app}`. Keep `tlsOffload` and
    the ports as they are. If an option needs a further module, add its `npm install` command to the setting
    `installCommand`, and run `sudo ood update {app}`.
  mail: |
    `sudo ood mail enable {app}` lets it send invitations, login codes and password resets. From then on, all users
    must confirm their address at their next login, including you.
  moving: |
    Agents know the server's name, so install it under the same one. Stop both, copy everything but the configuration,
    and then add your own options to the new one. This covers its built-in database.

    ```sh
    sudo tar -cC /OLD/meshcentral-data --exclude=./config.json . | sudo ood run {app} -- tar -xC meshcentral-data
    sudo tar -cC /OLD/meshcentral-files . | sudo ood run {app} -- tar -xC meshcentral-files
    sudo ood start {app}
    ```
