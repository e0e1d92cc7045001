"""Detects whether a program is a server, or a background process such as a queue worker or bot."""

from __future__ import annotations

from ood.detect.core.project import Project
from ood.detect.source.file import SourceFile
from ood.detect.source.index import index_of

_WORKER_PACKAGES = frozenset(
    {"agenda", "bee-queue", "bull", "bullmq", "pg-boss", "sqs-consumer"}
    | {"amqplib", "kafkajs", "mqtt", "nats", "cron", "node-cron", "node-schedule"}
    | {"discord.js", "grammy", "node-telegram-bot-api", "telegraf", "tmi.js"}
)
"""Packages of queues, timers and bots."""
_BUILTIN_MODULES = frozenset(
    {"child_process", "crypto", "dns", "events", "fs", "http", "https", "os", "path", "process"}
    | {"readline", "stream", "timers", "url", "util", "worker_threads", "zlib"}
)
"""Node modules that workers use; any other package may open a port."""


def find_background_work(project: Project, script: str) -> str:
    """Return ``file:line`` of a queue, bot or timer, if no port is opened; empty if in doubt."""
    files = list(index_of(project).loaded(script))
    if any(map(_may_serve, files)):
        return ""
    imports = (found for file in files for found in file.imports)
    foreign = [
        found
        for found in imports
        if not found.specifier.startswith((".", "#", "node:"))
        and found.package not in _BUILTIN_MODULES
    ]
    workers = (found.node for found in foreign if found.package in _WORKER_PACKAGES)
    timers = (call for file in files for call in file.calls("setInterval"))
    return next((node.place for node in (workers if foreign else timers)), "")


def _may_serve(file: SourceFile) -> bool:
    if file.is_left_out or not all(file.specifiers):
        return True
    names = file.root.find("identifier", "property_identifier") if file.mentions("Server") else ()
    if any(file.words("listen")) or any(name.text.endswith("Server") for name in names):
        return True
    return any(file.references("serve", "server"))
