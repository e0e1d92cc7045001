title: JSON Server
description: REST API from a JSON file, for prototypes.
website: https://github.com/typicode/json-server/tree/v0
package: json-server
license: MIT
memory: 100M
installMemory: 250M
settings:
  node: "24"
  ref: 0.17.* # 1.0 is still a beta
  script: node_modules/json-server/lib/cli/bin.js
  args: [data/db.json, --host, 127.0.0.1, --port, "{port}", --quiet]
  shared: [data/, json-server.json]
  overlap: false # it keeps the file in memory
  healthPath: /
  ownLogin: false
  adminProbe: GET /
files:
  data/db.json: |
    { "posts": [], "comments": [] }
  json-server.json: |
    {}
guide:
  login: |
    `sudo ood start {app}` prints a private link. JSON Server has no login, so keep it private, or run
    `sudo ood password {app} NAME` and then `sudo ood publish {app}`.
  users: |
    It has none. Everyone who gets in can change all data.
  files: |
    All data is in `data/db.json`, which survives updates. Stop the app before you edit it.
  configuration: |
    `json-server.json` takes its options, such as `{"read-only": true}`, and survives updates. Keep files that it names,
    such as routes, in `data/`.

    ```sh
    sudo ood run {app} -- tee json-server.json < my-config.json
    sudo ood restart {app}
    ```
  mail: |
    JSON Server sends none.
  moving: |
    After `ood init`, and while the app is stopped:

    ```sh
    sudo ood run {app} -- sh -c 'cat > data/db.json' < db.json
    sudo ood start {app}
    ```
detected:
  args: [db.json]
  persistent: [db.json]
  files:
    db.json: |
      {
        "posts": [{ "id": "1", "title": "Hello" }]
      }
