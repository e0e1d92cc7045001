title: JSON Server
description: REST API from a JSON file, for prototypes
website: https://github.com/typicode/json-server/tree/v0
package: json-server
memory: 100M
settings:
  node: "22"
  ref: 0.17.* # 1.0 is still a beta
  script: node_modules/json-server/lib/cli/bin.js
  args: [data/db.json, --host, 127.0.0.1, --port, "{port}", --quiet]
  shared: [data/]
  overlap: false # it keeps the file in memory
  healthPath: /
  ownLogin: false
  adminProbe: GET /
files:
  data/db.json: |
    { "posts": [], "comments": [] }
detected:
  args: [db.json]
  persistent: [db.json]
  files:
    db.json: |
      {
        "posts": [{ "id": "1", "title": "Hello" }]
      }
