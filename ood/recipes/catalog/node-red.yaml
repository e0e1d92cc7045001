title: Node-RED
package: node-red
description: Low-code flows that connect devices and services.
website: https://nodered.org/docs/user-guide/runtime/configuration
memory: 250M
note: 'log in as admin; to see the password: ood run {app} -- printenv ADMIN_PASSWORD'
secrets: [ADMIN_PASSWORD]
files:
  settings.js: |
    // Node-RED's defaults, a login, and then your own .node-red/settings.js in the data directory.
    const own = `${process.env.HOME}/.node-red/settings.js`;
    const password = require('bcryptjs').hashSync(process.env.ADMIN_PASSWORD, 8);
    module.exports = {
      ...require('node-red/settings.js'),
      adminAuth: { type: 'credentials', users: [{ username: 'admin', password, permissions: '*' }] },
      ...(require('node:fs').existsSync(own) && require(own)),
    };
settings:
  node: "24"
  script: node_modules/node-red/red.js
  args: [--settings, settings.js, --userDir, "{data}/.node-red"]
  overlap: false
  healthPath: /auth/login
  adminProbe: GET /flows
detected: {}
