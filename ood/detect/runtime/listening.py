"""Detects whether a program is a server, or a background process such as a queue worker or bot."""

from __future__ import annotations

import re

from ood.detect.core.project import Project
from ood.detect.source.imports import loaded_files

TEXT_LENGTH_MAX = 1_000_000
"""Files of this size may not have been read completely."""

_SERVES = re.compile(r"\b(?:listen|serve)\s*\(|\blisten[\"'\]]|Server\b|\bserver\s*[.=(]")
"""Code that only servers have, with any library; comments don't count."""
_UNKNOWN = re.compile(r"\b(?:require|import)\s*\(\s*[^\s\"')]")
"""An import whose module can't be determined."""
_TIMER = re.compile(r"\bsetInterval\s*\(")
_WORKER_PACKAGES = frozenset(
    [
        "agenda",
        "amqplib",
        "bee-queue",
        "bull",
        "bullmq",
        "cron",
        "discord.js",
        "grammy",
        "kafkajs",
        "mqtt",
        "nats",
        "node-cron",
        "node-schedule",
        "node-telegram-bot-api",
        "pg-boss",
        "sqs-consumer",
        "telegraf",
        "tmi.js",
    ]
)
"""Packages of queues, bots and timers."""
_BUILTIN_MODULES = frozenset(
    [
        "child_process",
        "crypto",
        "dns",
        "events",
        "fs",
        "http",
        "https",
        "os",
        "path",
        "process",
        "readline",
        "stream",
        "timers",
        "url",
        "util",
        "worker_threads",
        "zlib",
    ]
)
"""Node modules that workers use; any other package may open a port."""


def opens_no_port(project: Project, script: str) -> bool:
    """Whether a program certainly opens no port; False if in doubt."""
    timer, loaded = False, set[str]()
    for _, text, packages in loaded_files(project, [script]):
        if len(text) >= TEXT_LENGTH_MAX or _SERVES.search(text) or _UNKNOWN.search(text):
            return False
        timer = timer or _TIMER.search(text) is not None
        loaded |= packages
    foreign = {one for one in loaded if one not in _BUILTIN_MODULES and not one.startswith("node:")}
    return bool(foreign & _WORKER_PACKAGES) or (timer and not foreign)
