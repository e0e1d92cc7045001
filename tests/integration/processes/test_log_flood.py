"""A worker that floods its log."""

from __future__ import annotations

import json
import re
import tempfile
from pathlib import Path
from shutil import rmtree
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from tests.procmon.support import node_runtimes
from tests.support.http import get
from tests.support.memory import PeakMemory
from tests.support.ood import RunningOod, wait_until

FLOOD_BYTES = 100 << 20
LINE_BYTES = 100
GROWTH_BYTES_MAX = 20 << 20
"""Allowed growth of the service's memory: excess lines are counted, not buffered."""
FLOOD_SECONDS = 150
"""The flood takes a few seconds on an idle machine."""

FLOODING = f"""
const http = require('http');
const chunk = Buffer.from(('x'.repeat({LINE_BYTES - 1}) + '\\n').repeat(640));
let state = {{ written: 0, done: false }};
function flood() {{
  // no faster than 100 MB in 5 s, and no more waiting in this process than the pipe holds
  const due = process.hrtime.bigint();
  if (state.written >= {FLOOD_BYTES}) {{ state.done = true; console.log('the end'); return; }}
  process.stdout.write(chunk, () => {{
    state.written += chunk.length;
    const took = Number(process.hrtime.bigint() - due) / 1e6;
    const pause = chunk.length / {FLOOD_BYTES} * 5000 - took;
    setTimeout(flood, Math.max(0, Math.floor(pause)));
  }});
}}
http.createServer((request, response) => {{
  if (request.url === '/flood') flood();
  const answer = JSON.stringify(state);
  response.setHeader('Content-Length', answer.length).end(answer);
}}).listen(process.env.PORT);
"""


class FloodTests(SynchronousTestCase):
    """A worker writes 100 MB of lines in as little as 5 s."""

    if not node_runtimes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-flood-"))
        self.directory.chmod(0o755)
        self.addCleanup(rmtree, self.directory, True)
        (self.directory / "server.js").write_text(FLOODING)
        self.service = RunningOod()
        self.service.start()
        self.addCleanup(self.service.close)
        self.port = self.service.add("flood", self.directory)

    def state(self, path: str = "/") -> Any:
        return json.loads(get(self.port, "flood", path).body)

    def test_flooding_worker_keeps_answering_and_memory_is_bounded(self) -> None:
        """The worker keeps answering and finishes writing; the service's memory is bounded."""
        self.state()
        memory = PeakMemory(self.service)
        self.state("/flood")
        answers: list[Any] = []
        wait_until(
            lambda: answers.append(self.state()) or answers[-1]["done"], "done", FLOOD_SECONDS
        )
        begun = [one for one in answers if 0 < one["written"] < FLOOD_BYTES]
        self.assertGreater(len(begun), 10, "it answered in the middle of it")
        self.assertLess(memory.growth(), GROWTH_BYTES_MAX)
        self.check_log()

    def check_log(self) -> None:
        """Wait until every line is in the log or counted as omitted."""
        home = self.service.home / "logs" / "flood"
        wait_until(lambda: not list(home.glob("*.new")), "nothing is being compressed")
        wait_until(self.all_counted, "every line is there or counted")

    def all_counted(self) -> bool:
        """Return whether all lines are accounted for; the last count comes after the flood."""
        found = self.service.ood("log", "flood", "--since", "1h", "--grep", "^x{99}$").count("\n")
        remarks = self.service.ood("log", "flood", "--since", "1h", "--stream", "ood")
        dropped = sum(int(number) for number in re.findall(r"(\d+) lines were omitted", remarks))
        return dropped > 0 and found + dropped >= FLOOD_BYTES // LINE_BYTES
