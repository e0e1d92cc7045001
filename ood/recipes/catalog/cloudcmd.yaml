title: Cloud Commander
description: File manager with an editor.
website: https://cloudcmd.io/
package: cloudcmd
license: MIT
note: 'admit only people you trust: it doesn''t keep them inside the directory that it shows'
memory: 200M
installMemory: 550M
settings:
  node: "24"
  ref: 19.* # the newest major version that has been tested
  script: node_modules/.bin/cloudcmd
  args: [--root, files, --no-open, --no-console, --no-terminal, --no-config-dialog]
  shared: [files/]
  healthPath: /
  ownLogin: false
  adminProbe: GET /api/v1/fs/
guide:
  login: |
    `sudo ood start {app}` prints a private link. Its own login is off, so keep it private, or run
    `sudo ood password {app} NAME` and then `sudo ood publish {app}`.
  users: |
    All visitors have the same permissions, so admit only people you trust. `--root` only chooses what it shows: a crafted
    request can read and write whatever the app can, including its configuration. ood's sandbox keeps it from other apps' files.
  files: |
    It shows `files/`, which survives updates.

    ```sh
    sudo ood run {app} -- ls files
    ```
  configuration: |
    `~/.cloudcmd.json` survives updates. The setting `args` overrules it, and turns off the console, the terminal and the
    configuration dialog.

    ```sh
    sudo ood run {app} -- sh -c 'cat > ~/.cloudcmd.json' < my-config.json
    sudo ood restart {app}
    ```
  mail: |
    Cloud Commander sends none.
  moving: |
    Copy the directory that it showed:

    ```sh
    sudo tar -cC /OLD/ROOT . | sudo ood run {app} -- tar -xC files
    ```
detected:
  args: [--root, files, --no-console, --no-terminal, --no-config-dialog]
  persistent: [files/]
