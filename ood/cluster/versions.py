"""Compatibility with members that run ood 0.1.

Such a member ignores all changes once the document has a key or a value that it doesn't know, so
none is stored while the cluster has one. Later versions need no list: see :mod:`.store.codec`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from ood.errors import ConflictError, Remedy
from ood.interfaces import IMembers
from ood.model.cluster.members import Machine
from ood.model.document import Document, to_plain
from ood.model.monitoring.notify import ALL
from ood.model.values import tags

VERSION_0_1 = "0.1."
APP_KEYS_0_1 = frozenset(
    """
    accessLog allow answers args autorestart balance basicAuth basicAuthPaths bodyLimit cache
    cacheControl clientCa compress cpuLimit cronRestart cwd default deny dependsOn directory
    domains env errorPages expBackoffRestartDelay failTimeout fallback frontend group handoff
    hangTimeout headers healthInterval healthPath healthTimeout hsts https idleTimeout
    ignoreWatch index instances interpreter killTimeout listenTimeout machines maintenance
    maintenanceAllow maxFails maxMemoryRestart maxRestarts memoryLimit minUptime node nodeArgs
    nodeChoice onPush openPorts origins overlap partOf port precompressed rateLimit
    rateLimitAllow rateLimitBurst redirects redirectsFile ref release requestBuffering
    requestHeaders requestId responseTimeout restartDelay rewrites root routes rules running
    schedule script shared source spare sticky stopSignal timezone tls type upstreams user
    waitReady wakeOnChecks watch
    """.split()  # noqa: SIM905 - a line for each would fill two pages
)
SETTINGS_KEYS_0_1 = frozenset(
    """
    accessLog acmeAgreeTos acmeCaFile acmeChallenges acmeDirectory acmeDnsHook acmeEabKeyFile
    acmeEabKid acmeEmail acmePreferredChain acmeProfile apiPort apiTls backupDaily backupMonthly
    backupTo backupWeekly balancerEngine buildTimeout cacheSize edges errorPages httpPort
    httpsPort metricsAccess nodeMirror notify proxyProtocol trustedProxies
    """.split()  # noqa: SIM905 - the same
)
CHANNEL_KEYS_0_1 = frozenset({"command", "webhook", "events", "apps"})
EVENTS_0_1 = (
    *("worker", "death", "errored", "recovered", "restart"),
    *("deploy", "configured", "certificate", "backup", "health"),
)


def runs_ood_0_1(machine: Machine) -> bool:
    """Whether a machine runs ood 0.1, which names its version only once it has joined."""
    return not machine.version or machine.version.startswith(VERSION_0_1)


def machines_on_0_1(machines: Iterable[Machine]) -> list[str]:
    """Return the names of the machines that run ood 0.1."""
    return sorted(machine.name for machine in machines if runs_ood_0_1(machine))


def choose_coordinator(members: IMembers) -> str | None:
    """Choose the machine for once-per-cluster tasks: the first responsive one newer than 0.1."""
    machines = members.machines
    able = (name for name in members.answering if not runs_ood_0_1(machines[name]))
    return min(able, default=None)


def unreadable_by_0_1(document: Document, before: Document | None = None) -> list[str]:
    """List the settings in ``document`` that ood 0.1 can't read, except those in ``before``."""
    before = before or Document()
    changed = [name for name, app in document.apps.items() if app is not before.apps.get(name)]
    known = set(_unknown(before, changed))
    return [text for text in dict.fromkeys(_unknown(document, changed)) if text not in known]


def _unknown(document: Document, apps: Iterable[str]) -> Iterator[str]:
    for key in sorted(to_plain(document.settings).keys() - SETTINGS_KEYS_0_1):
        yield f"the setting {key}"
    for target in document.settings.notify:
        if to_plain(target).keys() - CHANNEL_KEYS_0_1:
            yield f"notifications by {target.kind}"
        yield from (
            f"the events {kind}" for kind in target.events if kind not in (*EVENTS_0_1, ALL)
        )
    for name in apps:
        if name in document.apps:
            if tags.is_pattern(document.apps[name].ref):
                yield f"the tag pattern of {name}"
            for key in sorted(to_plain(document.apps[name]).keys() - APP_KEYS_0_1):
                yield f"the setting {key} of {name}"


def check_all_can_read(machines: Iterable[Machine], before: Document, after: Document) -> None:
    """Check that every machine's version of ood can read the changed configuration.

    :raises ConflictError: one of them couldn't.
    """
    old = ", ".join(machines_on_0_1(machines))
    if old and (unknown := unreadable_by_0_1(after, before)):
        raise ConflictError(
            f"the version of ood on {old} doesn't support {', '.join(unknown)}",
            Remedy(f"upgrade ood on {old} first; see", "ood cluster"),
        )
