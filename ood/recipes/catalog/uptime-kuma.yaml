title: Uptime Kuma
package: uptime-kuma
detected:
  args: [--run]
