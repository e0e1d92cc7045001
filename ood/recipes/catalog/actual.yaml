title: Actual Budget
package: "@actual-app/sync-server"
description: Personal finances with envelope budgeting.
website: https://actualbudget.org/docs/config/
license: MIT
memory: 300M
installMemory: 450M
note: browsers run Actual only over HTTPS, or on a name that ends in .localhost
files:
  config.json: |
    {}
settings:
  node: "24"
  ref: latest # its major version is the year, and newer clients lock older ones out
  script: node_modules/@actual-app/sync-server/build/bin/actual-server.js
  env:
    ACTUAL_PORT: "{port}"
    ACTUAL_DATA_DIR: "{data}"
  shared: [server-files/, user-files/, config.json]
  overlap: false
  healthPath: /health
  adminProbe: GET /account/needs-bootstrap
  adminProbeAnswer: 200 "bootstrapped":false
guide:
  login: |
    `sudo ood start {app}` prints a private link, which needs HTTPS. Choose the server's password there, then run
    `sudo ood publish {app}`.
  users: |
    Everyone shares that password; separate users need an OpenID provider. To reset the password, run
    `sudo ood run {app} -- actual-server --reset-password`.
  files: |
    Budgets are in `user-files/`, and their list and the logins in `server-files/`. Both survive updates. Updates follow
    every release, because the version's first number is only the year.
  configuration: |
    `config.json` survives updates. Variables overrule it, and ood sets those for the port and the data directory.

    ```sh
    sudo ood run {app} -- tee config.json < my-config.json
    sudo ood restart {app}
    ```
  mail: |
    Actual sends none.
  moving: |
    Stop the old server. After `ood init`, and before the first start, copy its data directory:

    ```sh
    sudo tar -cC /OLD/DATA server-files user-files | sudo ood run {app} -- sh -c 'tar -xC ~'
    sudo ood start {app}
    ```
