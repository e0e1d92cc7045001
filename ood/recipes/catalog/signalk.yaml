title: Signal K
description: Data hub for boats
website: https://demo.signalk.org/documentation/
package: signalk-server
memory: 300M
note: "once you have created your account, turn the login on: ood restart {app}"
settings:
  node: "24"
  script: node_modules/signalk-server/bin/signalk-server
  env:
    SIGNALK_NODE_CONFIG_DIR: signalk
    SIGNALK_DISABLE_SERVER_UPDATES: "true"
  shared: [signalk/]
  overlap: false
  listenTimeout: 2m
  healthPath: /signalk
  setupPath: /admin/#/security/users
  adminProbe: GET /skServer/loginStatus
  adminProbeAnswer: 200 "authenticationRequired":false
files:
  # Without the broadcasts and open TCP streams that are meant for a boat's own network.
  signalk/settings.json: |
    {
      "mdns": false,
      "interfaces": { "tcp": false, "nmea-tcp": false, "mfd_webapp": false },
      "trustProxy": "loopback",
      "pipedProviders": []
    }
