title: SillyTavern
description: Chat interface for language models
website: https://docs.sillytavern.app/administration/
package: sillytavern
memory: 1G
settings:
  node: "22"
  # It would create these at its start, when its code is read-only.
  buildCommand: cd node_modules/sillytavern && mkdir -p backups public/scripts/extensions/third-party
  script: node_modules/sillytavern/server.js
  args: [--port, "{port}", --configPath, "{data}/config.yaml", --dataRoot, "{data}/data"]
  env:
    SILLYTAVERN_BROWSERLAUNCH_ENABLED: "false"
    SILLYTAVERN_WHITELISTMODE: "false" # ood decides who gets in
  overlap: false
  listenTimeout: 5m # it first bundles its front end
  healthPath: /csrf-token
  ownLogin: false # its makers advise against relying on its accounts
  adminProbe: GET /version
