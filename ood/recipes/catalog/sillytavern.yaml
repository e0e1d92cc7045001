title: SillyTavern
description: Chat interface for language models.
website: https://docs.sillytavern.app/administration/
package: sillytavern
license: AGPL-3.0
memory: 1G
installMemory: 900M
settings:
  node: "24"
  # It creates backups at its start, and keeps plugins and global extensions among its code, which is read-only.
  buildCommand: >-
    cd node_modules/sillytavern && mkdir -p backups && rm -rf plugins public/scripts/extensions/third-party &&
    ln -s ../../plugins plugins &&
    ln -s ../../../../../public/scripts/extensions/third-party public/scripts/extensions/third-party
  script: node_modules/sillytavern/server.js
  args: [--port, "{port}", --configPath, "{data}/config.yaml", --dataRoot, "{data}/data"]
  env:
    SILLYTAVERN_BROWSERLAUNCH_ENABLED: "false"
    SILLYTAVERN_WHITELISTMODE: "false" # ood decides who gets in
  shared: [data/, config.yaml, plugins/, public/scripts/extensions/third-party/]
  overlap: false
  listenTimeout: 5m # it first bundles its front end
  healthPath: /csrf-token
  ownLogin: false # its makers advise against relying on its accounts
  adminProbe: GET /version
guide:
  login: |
    `sudo ood start {app}` prints a private link. Its makers advise against relying on its own login, so keep it private, or run
    `sudo ood password {app} NAME` and then `sudo ood publish {app}`.
  users: |
    `enableUserAccounts: true` in `config.yaml` gives each person their own chats and settings. Admit only people you trust.
  files: |
    Chats, characters and each user's extensions are in `data/`, extensions for all users in
    `public/scripts/extensions/third-party/`, and server plugins in `plugins/`. All survive updates.

    ```sh
    sudo ood run {app} -- ls data/default-user
    ```
  configuration: |
    `config.yaml` appears at the first start, and survives updates. ood overrules its port, `dataRoot` and `whitelistMode`.
    After a change, run `sudo ood restart {app}`.
  mail: |
    SillyTavern sends none.
  moving: |
    Stop both, and copy the data and the extensions. Then add your own options to the new `config.yaml`.

    ```sh
    sudo tar -cC /OLD/SillyTavern/data . | sudo ood run {app} -- tar -xC data
    sudo tar -cC /OLD/SillyTavern/public/scripts/extensions/third-party . | sudo ood run {app} -- tar -xC public/scripts/extensions/third-party
    sudo ood start {app}
    ```
