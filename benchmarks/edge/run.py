"""Compare ood as a reverse proxy with nginx, HAProxy, Caddy and http-proxy-3.

    python benchmarks/edge/run.py [--mode MODE]... [--side SIDE]... [--rounds 5] [--seconds 3]

Each side reports its median rate with the extremes, and its CPU time per request with and without
Node.js. CPU time is the steadier figure. Ratios above 1 are better than nginx. A run with errors
doesn't count. Sides that aren't installed are left out.
"""

from __future__ import annotations

import argparse
import json
import math
import shutil
import statistics
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[2]
sys.path.insert(0, str(ROOT))

import loads  # noqa: E402 - needs the path above
from loads import Generator, Load  # noqa: E402
from sides import (  # noqa: E402
    CachingNginxSide,
    CaddySide,
    HaproxySide,
    HttpProxySide,
    MissingError,
    NginxSide,
    OodSide,
    RivalSide,
    cpu_seconds,
)

WARM_UP_SECONDS = 1
"""Long enough for V8 to compile the hot code."""
BEFORE = "ood-before"
BASES = {"ood-cached": "nginx-cached"}
"""The baseline for each side's ratios. The default is nginx."""


@dataclass(frozen=True)
class Mode:
    """A workload.

    :ivar tls: the workload only applies to sides that support TLS.
    """

    doc: str
    load: Generator
    tls: bool = False


MODES: Mapping[str, Mode] = {
    "keep-alive": Mode("64 connections, kept alive", loads.plain()),
    "close": Mode(
        "64 clients, a connection for each request", loads.plain("/", "-H", "Connection: close")
    ),
    "10k": Mode("bodies of 10 KiB", loads.plain("/10k")),
    "1m": Mode("bodies of 1 MiB", loads.plain("/1m")),
    "visitors": Mode(
        "64 connections, and no request like another",
        loads.plain("/", "-s", str(loads.HERE / "config/visitors.lua")),
    ),
    "upload": Mode(
        "bodies of 64 KiB up", loads.plain("/", "-s", str(loads.HERE / "config/upload.lua"))
    ),
    "websocket": Mode("64 WebSockets, echoes of 32 bytes", loads.echoes),
    "idle": Mode("64 connections beside 1,000 idle ones", loads.beside_idle),
    "tls": Mode("64 connections with TLS, kept alive", loads.tls(), tls=True),
    "handshakes": Mode(
        "64 clients, a TLS connection for each request, which resumes the client's session",
        loads.tls("/", "-H", "Connection: close"),
        tls=True,
    ),
    "strangers": Mode(
        "8 clients, a TLS connection for each request, with a handshake in full",
        loads.strangers,
        tls=True,
    ),
    "h2": Mode("HTTP/2, 10 clients with 10 streams each", loads.h2, tls=True),
}
Side = OodSide | RivalSide
EVERY_REQUEST = ("bodyLimit", "1G")
"""A rule that must inspect every request but changes none."""
SIDES: dict[str, Callable[[], Side]] = {
    "ood": OodSide,
    "ood-proxied": partial(OodSide, "ood-proxied", *EVERY_REQUEST),
    "ood-cached": partial(OodSide, "ood-cached", "cache", "1h"),
    "nginx": NginxSide,
    "nginx-cached": CachingNginxSide,
    "haproxy": HaproxySide,
    "caddy": CaddySide,
    "http-proxy-3": HttpProxySide,
}
WITHOUT_TLS = {"http-proxy-3"}


@dataclass
class Series:
    """The results of one side in one mode, one entry per run."""

    loads: list[Load] = field(default_factory=list)
    cpu: list[float] = field(default_factory=list)
    proxy_cpu: list[float] = field(default_factory=list)

    def each(self, seconds: list[float]) -> list[float]:
        """Return microseconds per request for each run."""
        pairs = zip(seconds, self.loads, strict=True)
        return [spent / max(one.requests, 1) * 1e6 for spent, one in pairs]

    def summary(self) -> dict[str, Any]:
        """Return medians and extremes."""
        rates = [one.per_second for one in self.loads]
        return {
            "requestsPerSecond": round(statistics.median(rates)),
            "lowest": round(min(rates)),
            "highest": round(max(rates)),
            "cpuMicroseconds": round(statistics.median(self.each(self.cpu)), 1),
            "proxyCpuMicroseconds": round(statistics.median(self.each(self.proxy_cpu)), 1),
            "p99Ms": round(statistics.median(one.p99_ms for one in self.loads), 2),
            "errors": sum(one.errors for one in self.loads),
        }


def metric(side: Side, mode: Mode, seconds: int, series: Series) -> None:
    """Run the workload against ``side`` once and record the result."""
    everybody, proxies = side.processes(), side.proxies()
    before = cpu_seconds(everybody), cpu_seconds(proxies)
    series.loads.append(mode.load(side.ports, seconds))
    series.cpu.append(cpu_seconds(everybody) - before[0])
    series.proxy_cpu.append(cpu_seconds(proxies) - before[1])


def compare(sides: list[Side], mode: Mode, rounds: int, seconds: int) -> dict[str, Any]:
    """Load the sides alternately and return their summaries, with ratios to :data:`BASES`."""
    series = {side.name: Series() for side in sides}
    for side in sides:
        mode.load(side.ports, WARM_UP_SECONDS)
    for _ in range(rounds):
        for side in sides:
            metric(side, mode, seconds, series[side.name])
    result = {name: one.summary() for name, one in series.items()}
    for name, one in series.items():
        base = series.get(BASES.get(name, "nginx"))
        if base is not None and base is not one:
            result[name].update(ratios(one, base))
    return result


def ratios(one: Series, base: Series) -> dict[str, float]:
    """Compare runs from the same round, so that a slowdown of the host affects both sides."""
    rates = ([load.per_second for load in series.loads] for series in (one, base))
    return {
        "ratio": _ratio(*rates),
        "cpuRatio": _ratio(base.each(base.cpu), one.each(one.cpu)),
        "proxyCpuRatio": _ratio(base.each(base.proxy_cpu), one.each(one.proxy_cpu)),
    }


def _ratio(upper: list[float], lower: list[float]) -> float:
    """Return the median quotient, or NaN if every divisor is zero."""
    pairs = zip(upper, lower, strict=True)
    found = [a / b for a, b in pairs if b > 0]
    return round(statistics.median(found), 2) if found else math.nan


def show(name: str, result: dict[str, Any]) -> None:
    """Print one mode's result as text."""
    print(f"\n{name}: {MODES[name].doc}")
    for side, one in result.items():
        print(
            f"  {side:13} {one['requestsPerSecond']:>8,}/s ({one['lowest']:,} - {one['highest']:,})"
            f"  {one['cpuMicroseconds']:>7} µs CPU, {one['proxyCpuMicroseconds']:>7} of the proxy"
            f"  p99 {one['p99Ms']} ms  {one['errors']} errors"
            + (
                f"  x{one['ratio']:.2f}  by CPU x{one['cpuRatio']:.2f},"
                f" the proxy's x{one['proxyCpuRatio']:.2f}"
                if "ratio" in one
                else ""
            ),
            flush=True,
        )


def table(results: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the table of ``benchmarks/README.md``."""
    names = list(dict.fromkeys(name for result in results.values() for name in result))
    lines = [["Mode", *names], ["---"] * (len(names) + 1)]
    for mode, result in results.items():
        lines.append([mode, *(_cell(result[name]) if name in result else "" for name in names)])
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _cell(one: Mapping[str, Any]) -> str:
    shown = f"{one['requestsPerSecond']:,}/s, {one['cpuMicroseconds']:.0f} µs"
    if one["errors"]:
        return f"{one['errors']} errors"
    return f"{shown}, **{one['ratio']:.2f}**, {one['cpuRatio']:.2f}" if "ratio" in one else shown


def started(names: list[str]) -> list[Side]:
    """Start the sides that are installed."""
    sides: list[Side] = []
    for name in names:
        side = SIDES[name]()
        try:
            side.start()
            loads.verify(side.ports)
        except MissingError as error:
            print(f"{name} is left out: {error}", file=sys.stderr)
            side.stop()
        except BaseException:
            for one in (side, *sides):
                one.stop()
            raise
        else:
            sides.append(side)
    return sides


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=3)
    parser.add_argument("--mode", choices=list(MODES), action="append")
    parser.add_argument("--side", choices=list(SIDES), action="append")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--table", action="store_true", help="print the table for the README")
    parser.add_argument("--before", metavar="PYTHON", help="compare with the ood that it has")
    arguments = parser.parse_args()
    if arguments.before:
        SIDES[BEFORE] = partial(OodSide, BEFORE, *EVERY_REQUEST, python=arguments.before)
        BASES["ood-proxied"] = BEFORE
        arguments.side = [*(arguments.side or ["ood-proxied"]), BEFORE]
    missing = [package for name, package in loads.PROGRAMS.items() if shutil.which(name) is None]
    if missing:
        sys.exit(f"these are needed: sudo apt-get install {' '.join(missing)}")
    results = {}
    sides = started(arguments.side or list(SIDES))
    try:
        for name in arguments.mode or MODES:
            mode = MODES[name]
            able = [side for side in sides if not (mode.tls and side.name in WITHOUT_TLS)]
            results[name] = compare(able, mode, arguments.rounds, arguments.seconds)
            if not (arguments.json or arguments.table):
                show(name, results[name])
    finally:
        for side in sides:
            side.stop()
    if arguments.json:
        print(json.dumps(results, indent=2))
    elif arguments.table:
        print(table(results))


if __name__ == "__main__":
    main()
