title: http-server
package: http-server
detected:
  args: [public, --no-dotfiles]
  persistent: [public/]
