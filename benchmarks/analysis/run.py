"""Cost of the source analysis, and the API's slowest response during a deployment.

python benchmarks/analysis/run.py [MEGABYTES]
"""

from __future__ import annotations

import json
import os
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import tree_sitter
import tree_sitter_javascript

sys.path.insert(0, str(Path(__file__).parents[2]))

from ood.detect.analyzer.blocking import analyse_blocking
from ood.detect.request import BUILT, SOURCES, AnalysisRequest
from tests.support.ood import RunningOod

ROUNDS = 3
PROBE_SECONDS = 0.01
HOST = "large.test"

SERVER = """require('./routes');
require('http').createServer((request, response) => response.end('ok')).listen(process.env.PORT);
exports.report = () => require('./vendor/sheets.js');
"""
DATABASE = """let pool;
exports.query = (text, values) => {
  pool ??= new (require('pg').Pool)({ connectionString: process.env.REPORTS_URL });
  return pool.query(text, values);
};
"""
HANDLER = """
/** Lists a customer's orders, the newest first, with their totals. */
exports.listOrdersNUMBER = async function (request, response, next) {
  const { customer, page = 1 } = request.query;
  if (!request.user || request.user.id !== customer) {
    return response.status(403).json({ type: 'error', message: 'Enter your password again' });
  }
  try {
    const { rows } = await database.query(
      'SELECT * FROM orders WHERE customer = $1 ORDER BY created DESC LIMIT $2 OFFSET $3',
      [customer, pageSize, (page - 1) * pageSize],
    );
    response.json(rows.map((row) => ({ ...row, url: `/orders/${row.id}` })));
  } catch (error) {
    next(error);
  }
};
"""


def write_app(directory: Path, megabytes: float) -> Path:
    """Write an app that loads all of its modules; one in ten reads a variable."""
    body = "".join(HANDLER.replace("NUMBER", str(number)) for number in range(12))
    numbers = range(int(megabytes * 1e6 / len(body)))
    files = {
        "package.json": json.dumps({"scripts": {"start": "node server.js"}}),
        "server.js": SERVER,
        "database.js": DATABASE,
        "vendor/sheets.js": "var a=function(b,c){return b[c]||{d:1}};" * int(2_000 * megabytes),
        "routes/index.js": "".join(f"require('./{n // 50}/orders{n}');\n" for n in numbers),
    }
    for n in numbers:
        size = n if n % 10 else f"Number(process.env.PAGE_SIZE_{n}) || 20"
        head = f"const database = require('../../database');\nconst pageSize = {size};\n"
        files[f"routes/{n // 50}/orders{n}.js"] = head + body
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def cpu_seconds(work: Callable[[], object]) -> float:
    """Return the median CPU time, including that of child processes."""
    times = []
    for _ in range(ROUNDS):
        before = sum(os.times()[:4])
        work()
        times.append(sum(os.times()[:4]) - before)
    return statistics.median(times)


def parse_all(app: Path) -> None:
    parser = tree_sitter.Parser(tree_sitter.Language(tree_sitter_javascript.language()))
    for path in app.glob("routes/**/*.js"):
        parser.parse(path.read_bytes())


def run_analysis(app: Path, stage: str) -> None:
    if failure := analyse_blocking(AnalysisRequest(stage=stage, root=str(app), app=HOST)).failure:
        raise SystemExit(failure)


def slowest_response(service: RunningOod, *command: str) -> float:
    """Return the longest wait for the API while a command runs, in seconds."""
    slowest = 0.0
    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(service.ood, *command)
        connection = HTTPConnection("127.0.0.1", service.api_port)
        while not running.done():
            began = time.monotonic()
            connection.request("GET", "/ui/")
            connection.getresponse().read()
            slowest = max(slowest, time.monotonic() - began)
            time.sleep(PROBE_SECONDS)
        connection.close()
        running.result()
    return slowest


def main() -> None:
    megabytes = float(sys.argv[1]) if len(sys.argv) > 1 else 10
    with RunningOod() as service:
        small = write_app(service.directory / "small", 0)
        app = write_app(service.directory / "large", megabytes)
        for title, work in (
            ("tree-sitter alone", partial(parse_all, app)),
            ("analysis of a tiny app", partial(run_analysis, small, SOURCES)),
            ("analysis before the build", partial(run_analysis, app, SOURCES)),
            ("analysis after the build", partial(run_analysis, app, BUILT)),
        ):
            print(f"{title:<28}{cpu_seconds(work):6.2f} s of CPU")
        for command in (("init", HOST, str(app)), ("start", HOST), ("deploy", HOST, str(app))):
            milliseconds = 1000 * slowest_response(service, *command)
            print(f"{f'slowest response, {command[0]}':<28}{milliseconds:6.0f} ms")
        service.ood("delete", HOST, "--purge", "--yes")


if __name__ == "__main__":
    main()
