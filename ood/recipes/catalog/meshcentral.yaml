title: MeshCentral
description: Remote desktop and device management
website: https://ylianst.github.io/MeshCentral/
package: meshcentral
note: 'it works only over HTTPS; if the link has http://, it needs a certificate: ood help https'
memory: 300M
secrets: [SESSION_KEY]
settings:
  node: "22"
  # It installs missing modules at its start, when its code is read-only. Older versions lack this one.
  installCommand: npm install && (test -d node_modules/otplib || npm install -E otplib@12.0.1)
  script: start.cjs
  nodeArgs: [--disable-proto=delete]
  env:
    SERVER_URL: "{url}"
  shared: [meshcentral-data/, meshcentral-files/, meshcentral-recordings/]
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
    const { settings, domains } = require('./meshcentral-data/config.json');

    const url = new URL(process.env.SERVER_URL);
    settings.port = Number(process.env.PORT);
    settings.cert ??= url.hostname;
    settings.aliasPort ??= Number(url.port || 443);
    settings.sessionKey ??= process.env.SESSION_KEY;
    if (url.protocol === 'https:') {
      domains[''].certUrl ??= url.origin; // agents verify the proxy's certificate
    }
    process.argv.push('--launch');
    require('meshcentral').mainStart();
    process.stdin.removeAllListeners('end');
