"""The keys of an app."""

from __future__ import annotations

import signal
from collections.abc import Mapping
from typing import Any

from ood.model import appvalues, valuetypes
from ood.model.apptypes import APP_TYPES
from ood.model.names import APP, APPS, DOMAINS, MACHINES, RELEASE, URL_PATH, USER
from ood.model.nodeversions import NODE_CHOICE, NODE_VERSION
from ood.model.rulevalues import MAINTENANCE
from ood.model.schema.key import Key
from ood.model.schema.settings import ACCESS_LOG
from ood.model.schema.site import SITE_KEYS

STOP_SIGNALS = ("SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGKILL")
"""Signals that can end a worker."""
USER_SIGNALS = ("SIGHUP", "SIGUSR1", "SIGUSR2", "SIGWINCH", "SIGTTIN", "SIGTTOU")
"""Signals that programs treat as commands, such as to reopen their log files."""


def _signal(*names: str) -> valuetypes.ValueType:
    """Return the type of signals with these ``names``, also written as ``TERM`` or ``15``."""
    known = valuetypes.choice(*names)

    def parse(value: Any) -> str:
        text = str(value).strip().upper()
        if text.isdecimal() and int(text) in signal.valid_signals():
            text = signal.Signals(int(text)).name
        return str(known.parse(f"SIG{text.removeprefix('SIG')}"))

    return valuetypes.ValueType(parse, known.allowed, known.json_schema)


STOP_SIGNAL = _signal(*STOP_SIGNALS)
USER_SIGNAL = _signal(*USER_SIGNALS)


APP_KEYS: Mapping[str, Key] = {
    "type": Key(
        valuetypes.choice(*APP_TYPES),
        "Type of app: node is a server that ood runs, worker a program without a port, "
        "job a scheduled program; proxy forwards to other servers, static serves files.",
        in_project=True,
    ),
    "cwd": Key(valuetypes.ABSOLUTE_PATH, "Working directory."),
    "port": Key(valuetypes.port(), "The app's own port on 127.0.0.1, passed to it as PORT."),
    "script": Key(
        valuetypes.TEXT,
        "File to run, relative to cwd; with interpreter npm, a script in package.json.",
        in_project=True,
    ),
    "args": Key(appvalues.ARGUMENTS, "Arguments for the script.", in_project=True),
    "nodeArgs": Key(appvalues.ARGUMENTS, "Arguments for Node itself.", in_project=True),
    "interpreter": Key(
        valuetypes.TEXT,
        "Program that runs the script: node, npm or another one; none if the script is executable.",
        in_project=True,
    ),
    "node": Key(
        NODE_VERSION,
        "Acceptable versions of Node, such as 22; downloaded if the machine doesn't have "
        "one. By default what the app's files require (engines, .nvmrc and others).",
        in_project=True,
    ),
    "env": Key(appvalues.ENVIRONMENT, "Environment variables.", in_project=True),
    "instances": Key(
        appvalues.INSTANCES,
        "Number of workers. Within a range it follows the load; with 0-N, the app sleeps while "
        "nobody visits it.",
        in_project=True,
    ),
    "idleTimeout": Key(
        valuetypes.DURATION,
        "Time without requests and open WebSockets after which an app with instances 0-N sleeps.",
        in_project=True,
    ),
    "wakeOnChecks": Key(
        valuetypes.BOOLEAN,
        "Whether health checks from outside wake an app and keep it awake, as visitors do.",
        in_project=True,
    ),
    "domains": Key(DOMAINS, "Additional host names of the app.", in_project=True),
    "default": Key(valuetypes.BOOLEAN, "Whether the app gets requests for unknown hosts."),
    "user": Key(
        USER,
        "User that the app runs as; by default the owner of its directory. Only root can choose "
        "another one; new creates one for the app.",
    ),
    "group": Key(USER, "Primary group that the app runs as; by default the user's."),
    "handoff": Key(
        valuetypes.choice("auto", "guard", "cluster", "never"),
        "How connections reach Node: handed over by ood's guard module or cluster's "
        "channel, always proxied (never), or auto.",
        in_project=True,
    ),
    "waitReady": Key(
        valuetypes.BOOLEAN,
        "Whether a worker is online only after it calls process.send('ready').",
        in_project=True,
    ),
    "listenTimeout": Key(
        valuetypes.DURATION, "Time a new worker has to start answering.", in_project=True
    ),
    "killTimeout": Key(
        valuetypes.DURATION,
        "Time a worker has to finish its requests when it is stopped, and the same again to exit.",
        in_project=True,
    ),
    "stopSignal": Key(STOP_SIGNAL, "Signal that asks a worker to exit.", in_project=True),
    "healthPath": Key(
        URL_PATH,
        "Path for health checks of new workers and of upstream servers; a status from 200 "
        "to 399 is healthy.",
        in_project=True,
    ),
    "healthTimeout": Key(valuetypes.DURATION, "Timeout of a health check.", in_project=True),
    "hangTimeout": Key(
        valuetypes.DURATION,
        "Time a worker can be silent while other visitors wait for it, before it is replaced; 0 is "
        "no limit.",
        in_project=True,
    ),
    "autorestart": Key(
        valuetypes.BOOLEAN, "Whether a worker that exits is restarted.", in_project=True
    ),
    "minUptime": Key(
        valuetypes.DURATION,
        "A worker that exits before this time has failed to start properly.",
        in_project=True,
    ),
    "maxRestarts": Key(
        valuetypes.integer(1, 1000),
        "Consecutive exits before minUptime after which the app is errored.",
        in_project=True,
    ),
    "expBackoffRestartDelay": Key(
        valuetypes.DURATION,
        "First delay after an exit before minUptime; it doubles up to 15 s.",
        in_project=True,
    ),
    "restartDelay": Key(
        valuetypes.DURATION, "Minimum delay before a worker that died is replaced.", in_project=True
    ),
    "maxMemoryRestart": Key(
        valuetypes.SIZE,
        "Memory that a worker and its child processes can use before it is gracefully replaced.",
        in_project=True,
    ),
    "memoryLimit": Key(
        valuetypes.SIZE,
        "Memory that a worker and its child processes can't exceed: the kernel kills a process "
        "that tries.",
        in_project=True,
    ),
    "cpuLimit": Key(
        appvalues.PROCESSORS,
        "Processor time that a worker and its child processes can use.",
        in_project=True,
    ),
    "overlap": Key(
        valuetypes.BOOLEAN,
        "Whether a restart starts the new worker before it stops the old one. If not, "
        "requests wait in between. By default, ood finds out what the app needs.",
        in_project=True,
    ),
    "cronRestart": Key(
        appvalues.SCHEDULE, "When the workers are gracefully restarted.", in_project=True
    ),
    "schedule": Key(appvalues.SCHEDULE, "When the job runs (type job).", in_project=True),
    "timezone": Key(appvalues.TIMEZONE, "Time zone of schedule and cronRestart.", in_project=True),
    "watch": Key(
        appvalues.WATCH,
        "Whether workers are gracefully restarted when files in cwd change, or only the "
        "named files and directories.",
        in_project=True,
    ),
    "ignoreWatch": Key(
        appvalues.GLOBS,
        "Files that watch ignores, besides node_modules, logs, uploads, databases, editors' files "
        "and hidden files (except .env).",
        in_project=True,
    ),
    "spare": Key(
        valuetypes.integer(0, 1),
        "1 keeps an extra worker without requests, which replaces one that dies; its "
        "NODE_APP_INSTANCE is a higher number.",
        in_project=True,
    ),
    "accessLog": Key(
        ACCESS_LOG, "Format of the app's access log (ood log APP --access).", in_project=True
    ),
    "dependsOn": Key(
        APPS,
        "Apps that must answer before this one starts; after 30 s it starts anyway.",
    ),
    "partOf": Key(
        APP,
        "The site that this app is a part of, such as its API: it is started, stopped, restarted, "
        "updated, rolled back and deleted together with the site, whose guards cover it.",
    ),
    "openPorts": Key(
        appvalues.PORTS,
        "Ports, among those that the app itself listens on, that other machines can use. "
        "HTTPS and all request rules don't apply there.",
    ),
    "machines": Key(
        MACHINES,
        "Machines of the cluster that the app runs on; by default all except witnesses.",
    ),
    "source": Key(
        valuetypes.TEXT,
        "Where ood deploy and ood update get new releases from by default.",
    ),
    "ref": Key(
        appvalues.REF,
        "Branch, tag or commit of the git repository; by default its default branch.",
    ),
    "onPush": Key(
        valuetypes.BOOLEAN,
        "Whether a push to the git repository deploys it; set up by ood deploy APP --on-push.",
    ),
    "directory": Key(
        appvalues.DIRECTORY,
        "The app's directory within its sources, if they contain several apps.",
        in_project=True,
    ),
    "shared": Key(
        appvalues.SHARED,
        "Files and directories that the app writes to; they are kept in its data "
        "directory and available in every release.",
        in_project=True,
    ),
    **SITE_KEYS,
    "maintenance": Key(
        MAINTENANCE, "Message and waiting time of maintenance mode.", set_by="ood maintenance"
    ),
    "running": Key(
        valuetypes.BOOLEAN, "Whether the app is started.", set_by="ood start and ood stop"
    ),
    "release": Key(RELEASE, "The current release.", set_by="ood deploy and ood rollback"),
    "nodeChoice": Key(
        NODE_CHOICE,
        "The version of Node in use, and what requires it.",
        set_by="ood config -s node",
    ),
    "answers": Key(
        appvalues.TEXTS,
        "Choices made when the sources were examined.",
        set_by="ood init and ood deploy",
    ),
    "origins": Key(appvalues.TEXTS, "Origins of values that no user has set.", set_by="ood deploy"),
}


SOURCE_FIELDS = ("source", "ref", "on_push", "shared", "answers", "origins")
"""Fields of an app that don't require a restart of its workers."""
