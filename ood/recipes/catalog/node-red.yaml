title: Node-RED
package: node-red
settings:
  adminProbe: GET /flows
detected: {}
