title: Actual Budget
package: "@actual-app/sync-server"
description: Personal finances with envelope budgeting.
website: https://actualbudget.org/docs/config/
memory: 250M
note: browsers run Actual only over HTTPS, or on a name that ends in .localhost
settings:
  node: "22"
  script: node_modules/@actual-app/sync-server/build/bin/actual-server.js
  env:
    ACTUAL_PORT: "{port}"
    ACTUAL_DATA_DIR: "{data}"
  overlap: false
  healthPath: /health
  adminProbe: GET /account/needs-bootstrap
  adminProbeAnswer: 200 "bootstrapped":false
