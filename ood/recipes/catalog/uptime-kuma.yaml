title: Uptime Kuma
package: uptime-kuma
settings:
  setupPath: /setup
detected:
  args: [--run]
