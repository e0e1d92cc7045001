title: TiddlyWiki
description: Personal wiki and notebook
website: https://tiddlywiki.com/#WebServer
package: tiddlywiki
repository: tiddlywiki5
memory: 150M
settings:
  node: "22"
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
detected:
  args: [wiki, --listen]
  persistent: [wiki]
  files:
    wiki/tiddlywiki.info: |
      {
        "plugins": ["tiddlywiki/tiddlyweb", "tiddlywiki/filesystem"],
        "themes": ["tiddlywiki/vanilla", "tiddlywiki/snowwhite"]
      }
