"""TiddlyWiki: tiddlers, binary ones as uploads, and a plugin in the wiki's folder."""

from __future__ import annotations

from base64 import b64decode, b64encode

from tests.integration.catalog.drivers import Driver

TIDDLERS = "/recipes/default/tiddlers"


class App(Driver):
    previous = "5.4.0"
    has_login = False

    def add(self, label: str, content: bytes) -> None:
        tiddler = {"type": "application/pdf", "text": b64encode(content).decode()}
        self.send("PUT", f"{TIDDLERS}/{label}", tiddler, {"X-Requested-With": "TiddlyWiki"})
        saved = f"until [ -s wiki/tiddlers/{label}.pdf.meta ]; do sleep 0.1; done"
        self.run("timeout", "30", "sh", "-c", saved)  # it answers before it writes

    def read(self) -> dict[str, bytes]:
        labels = (tiddler["title"] for tiddler in self.get(f"{TIDDLERS}.json").json())
        return {name: b64decode(self.get(f"{TIDDLERS}/{name}").json()["text"]) for name in labels}

    def add_plugin(self) -> None:
        self.write("wiki/plugins/hello/plugin.info", '{"title": "$:/plugins/test/hello"}')
        self.write("wiki/plugins/hello/hello.tid", "title: Hello\n\nfrom the plugin")

    def check_plugin(self) -> None:
        assert self.get(f"{TIDDLERS}/Hello").json()["text"] == "from the plugin"
