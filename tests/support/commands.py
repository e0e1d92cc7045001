"""Runs administrators' commands as the service does."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping

from twisted.internet import reactor

from ood.common.clock import MonotonicClock
from ood.system.runner import Runner


def run_command(
    argv: tuple[str, ...], env: Mapping[str, str], stdin: bytes, seconds: float
) -> Awaitable[str]:
    return Runner(reactor, MonotonicClock(reactor)).run_hook(argv, env, stdin, seconds)
