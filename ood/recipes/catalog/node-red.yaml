title: Node-RED
package: node-red
description: Low-code flows that connect devices and services.
website: https://nodered.org/docs/user-guide/runtime/configuration
license: Apache-2.0
memory: 250M
installMemory: 350M
note: log in as admin
password: ADMIN_PASSWORD
secrets: [ADMIN_PASSWORD]
files:
  settings.js: |
    // Don't edit this file. It adds a login to yours, .node-red/settings.js, which survives updates.
    const fs = require('node:fs');

    const defaults = require.resolve('node-red/settings.js');
    const own = `${process.env.HOME}/.node-red/settings.js`;
    if (!fs.existsSync(own)) {
      fs.mkdirSync(`${process.env.HOME}/.node-red`, { recursive: true });
      fs.writeFileSync(`${own}.new`, fs.readFileSync(defaults), { flush: true });
      fs.renameSync(`${own}.new`, own);
    }
    const password = require('bcryptjs').hashSync(process.env.ADMIN_PASSWORD, 8);
    module.exports = {
      ...require(defaults),
      adminAuth: { type: 'credentials', users: [{ username: 'admin', password, permissions: '*' }] },
      ...require(own),
      uiPort: process.env.PORT,
    };
    // Node-RED's log names this file.
    Object.defineProperty(module.exports, 'settingsFile', { get: () => own, set() {}, enumerable: true });
settings:
  node: "24"
  script: node_modules/node-red/red.js
  args: [--settings, settings.js, --userDir, "{data}/.node-red"]
  shared: [.node-red/]
  overlap: false
  healthPath: /auth/login
  adminProbe: GET /flows
guide:
  login: |
    `sudo ood start {app}` prints a private link. Log in as `admin`, with the password from
    `sudo ood run {app} -- printenv ADMIN_PASSWORD`. Then run `sudo ood publish {app}`. The login covers the editor, but not
    the endpoints of your flows; for those, set `httpNodeAuth`.
  users: |
    An `adminAuth` in the settings file replaces the login `admin`. To hash a password for it, run
    `sudo ood run {app} -- node-red admin hash-pw`.
  files: |
    Flows, credentials and nodes from the palette are in `.node-red/`, which is also `~/.node-red`, and survive updates.

    ```sh
    sudo ood run {app} -- cat .node-red/flows.json
    ```
  configuration: |
    The settings file is `.node-red/settings.js`, as its log says. It appears at the first start, and survives updates.
    After a change, run `sudo ood restart {app}`.
  mail: |
    Node-RED sends none itself. Flows can use the node `node-red-node-email`, which has its own settings.
  moving: |
    Stop both. Copy the user directory, with the hidden files that hold the key to your credentials, and install its nodes:

    ```sh
    sudo tar -cC /home/USER/.node-red --exclude=./node_modules . | sudo ood run {app} -- sh -c 'mkdir -p ~/.node-red && tar -xC ~/.node-red'
    sudo ood run {app} -- sh -c 'cd ~/.node-red && npm install'
    sudo ood start {app}
    ```
detected: {}
