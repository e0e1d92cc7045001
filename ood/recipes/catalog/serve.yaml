title: serve
package: serve
detected:
  args: [public]
  persistent: [public/]
