title: Cloud Commander
description: File manager with an editor
website: https://cloudcmd.io/
package: cloudcmd
memory: 200M
settings:
  node: "22"
  ref: 18.* # the newest major version that has been tested
  script: node_modules/.bin/cloudcmd
  args: [--root, files, --no-open, --no-console, --no-terminal, --no-config-dialog]
  shared: [files/]
  healthPath: /
  ownLogin: false
  adminProbe: GET /api/v1/fs/
detected:
  args: [--root, files, --no-console, --no-terminal, --no-config-dialog]
  persistent: [files/]
