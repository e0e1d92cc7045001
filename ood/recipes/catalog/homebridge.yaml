title: Homebridge
package: homebridge
description: Connects smart-home devices to Apple Home.
website: https://github.com/homebridge/homebridge/wiki
license: Apache-2.0
memory: 300M
installMemory: 600M
note: 'Apple Home finds it once you have opened its port to your home network: ood help homebridge'
files:
  start.mjs: |
    // Starts Homebridge, whose configuration has the interface's port. That changes in a clone, or after a move.
    import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';

    const file = `${process.env.HOME}/.homebridge/config.json`;
    if (existsSync(file)) {
      const config = JSON.parse(readFileSync(file, 'utf8'));
      const own = config.platforms?.find(({ platform }) => platform === 'config');
      if (own && own.port !== Number(process.env.PORT)) {
        own.port = Number(process.env.PORT);
        writeFileSync(`${file}.new`, JSON.stringify(config, null, 4), { flush: true });
        renameSync(`${file}.new`, file);
      }
    }
    await import('homebridge-config-ui-x/dist/bin/hb-service.js');
settings:
  node: "24"
  # Adds its makers' web interface, which starts the bridge.
  installCommand: npm install && npm install homebridge-config-ui-x@5
  script: start.mjs
  args: [run, -U, "{data}/.homebridge", -P, "{data}/.homebridge/node_modules", --strict-plugin-resolution]
  env:
    HOMEBRIDGE_CONFIG_UI_PORT: "{port}"
  shared: [.homebridge/]
  overlap: false
  listenTimeout: 2m
  healthPath: /api/auth/settings
  adminProbe: GET /api/setup-wizard/get-setup-wizard-token
guide:
  login: |
    `sudo ood start {app}` prints a private link. Create the administrator's account there, then run
    `sudo ood publish {app}`.

    The server must be in your home network. Apple Home connects to a second port, which only its PIN protects, so never
    open that to the Internet. `sudo ood status {app}` shows the port, and the command that opens it. A firewall must
    also admit it, and UDP port 5353.
  users: |
    Add them under User Accounts.
  files: |
    Pairings, accessories, plugins and `homebridge.log` are in `.homebridge/`, which is also `~/.homebridge`, and survive
    updates. Install plugins under Plugins. Update Homebridge and its interface with `sudo ood update {app}`, not there.

    ```sh
    sudo ood run {app} -- tail .homebridge/homebridge.log
    ```
  configuration: |
    Edit `.homebridge/config.json` under JSON Config. It survives updates. A child bridge has a port of its own, which
    you must open too.
  mail: |
    Homebridge sends none.
  moving: |
    Download a backup from the old installation's interface, and stop that. After `sudo ood start {app}`, open the private
    link and choose Restore From Backup. It brings the pairings, and installs the plugins.
