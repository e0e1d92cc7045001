title: code-server
package: code-server
description: VS Code in the browser, with a terminal.
website: https://coder.com/docs/code-server
license: MIT
memory: 1G
installMemory: 850M
password: PASSWORD
secrets: [PASSWORD]
settings:
  node: "24"
  systemPackages: [g++, make, python3, pkg-config, libkrb5-dev] # it compiles its native modules
  script: node_modules/code-server/out/node/entry.js
  args: [--disable-update-check, "{data}/projects"]
  shared: [projects/, .config/, .local/]
  allowRun: ["{data}"] # extensions bring programs, and its users build their own
  overlap: false
  healthPath: /healthz
  adminProbe: GET /vscode-remote-resource?path=/etc/os-release
guide:
  login: |
    `sudo ood start {app}` prints a private link. Log in with the password from
    `sudo ood run {app} -- printenv PASSWORD`. Then run `sudo ood publish {app}`, or keep it
    private. Previews and the clipboard need HTTPS.
  users: |
    It has one password, and whoever knows it gets a shell as the app, in its sandbox. Install it once for each person.
  files: |
    It opens `projects/`, which is also `~/projects`. The whole home directory survives updates and is backed up,
    including extensions and settings. A restart or update ends its terminals.

    ```sh
    sudo ood run {app} -- ls projects
    ```
  configuration: |
    `.config/code-server/config.yaml` appears at the first start, and survives updates. After a change, run
    `sudo ood restart {app}`. The variables `PORT` and `PASSWORD` overrule it. The terminal has no `sudo`; add
    other programs to the setting `systemPackages`.
  mail: |
    code-server sends none.
  moving: |
    Stop both. Copy your projects, and the directory with settings and extensions:

    ```sh
    sudo tar -cC /OLD/PROJECTS . | sudo ood run {app} -- tar -xC projects
    sudo tar -cC /home/USER/.local share/code-server | sudo ood run {app} -- tar -xC .local
    sudo ood start {app}
    ```
