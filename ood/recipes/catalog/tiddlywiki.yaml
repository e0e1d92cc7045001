title: TiddlyWiki
description: Personal wiki and notebook.
website: https://tiddlywiki.com/#WebServer
package: tiddlywiki
repository: tiddlywiki5
license: BSD-3-Clause
memory: 150M
installMemory: 200M
settings:
  node: "24"
  script: node_modules/tiddlywiki/tiddlywiki.js
  args: [wiki, --listen, "port={port}"]
  shared: [wiki/]
  overlap: false # it reads its files only when it starts
  healthPath: /status
  ownLogin: false
  adminProbe: GET /status
  adminProbeAnswer: 200 "read_only":false
files:
  wiki/tiddlywiki.info: |
    {
      "plugins": ["tiddlywiki/tiddlyweb", "tiddlywiki/filesystem", "tiddlywiki/highlight"],
      "themes": ["tiddlywiki/vanilla", "tiddlywiki/snowwhite"]
    }
guide:
  login: |
    `sudo ood start {app}` prints a private link. Its own login is off, so keep it private, or run
    `sudo ood password {app} NAME` and then `sudo ood publish {app}`.
  users: |
    Everyone who gets in can edit. Give each person a password with `sudo ood password {app} NAME`.
  files: |
    The wiki folder is `wiki/`, with each tiddler as a file in `wiki/tiddlers/`, and survives updates. It reads them only
    when it starts.
  configuration: |
    `wiki/tiddlywiki.info` lists plugins and themes, and survives updates. Parameters of `--listen` go into the setting
    `args`. After a change, run `sudo ood restart {app}`.
  mail: |
    TiddlyWiki sends none.
  moving: |
    Drag a wiki that is a single HTML file onto the page, and import it. For a wiki folder, stop both, and copy it:

    ```sh
    sudo tar -cC /OLD/WIKI . | sudo ood run {app} -- tar -xC wiki
    sudo ood start {app}
    ```
detected:
  args: [wiki, --listen]
  persistent: [wiki]
  files:
    wiki/tiddlywiki.info: |
      {
        "plugins": ["tiddlywiki/tiddlyweb", "tiddlywiki/filesystem"],
        "themes": ["tiddlywiki/vanilla", "tiddlywiki/snowwhite"]
      }
