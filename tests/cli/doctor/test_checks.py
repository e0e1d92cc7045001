"""Each check reports a problem and its fix, given a machine's facts as a plain value."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

import msgspec
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.doctor import apps, cluster, firewall, machine, sandbox, service
from ood.cli.doctor.command import CHECKS, run_checks
from ood.cli.doctor.facts import (
    FAIL,
    OK,
    WARN,
    AppFacts,
    DiskSpace,
    ListeningPort,
    MachineFacts,
    Ownership,
    UnitState,
)
from ood.model.document import App, Document, Settings
from ood.model.http.upstreams import UPSTREAMS
from ood.model.monitoring.notify import NotifyTarget
from ood.model.monitoring.problems import Problem
from ood.model.security.sandbox import AppSandboxStatus, SandboxStatus
from ood.model.services import Service
from ood.model.status import AppCertificate, AppStatus, WorkerStatus
from ood.system.firewall.closed_ports import Firewalls
from tests.cli.support import listed_advice

GB = 1 << 30
NOON = datetime(2026, 1, 2, 12, tzinfo=timezone.utc)
INSTALLED = UnitState(True, "active", "enabled")
WRITING = Document(apps={"shop": App(release="r1", shared=("notes.db",))})
SHOP = {"shop": App(cwd="/srv/shop", port=3001)}
BLOG_ONLY = (NotifyTarget(heartbeat="https://a/"), NotifyTarget(email="a@b", apps=("blog",)))
HEALTHY = MachineFacts(
    root=True,
    version="1.0",
    service_version="1.0",
    service_pids=(10, 11),
    node=("/usr/bin/node", "v20.1.0"),
    npm="/usr/bin/npm",
    ports={"httpPort": 80, "httpsPort": 443, "apiPort": 2016},
    listeners={80: ListeningPort(10), 443: ListeningPort(10), 2016: ListeningPort(10)},
    disks={"logs": DiskSpace(50 * GB, 100 * GB, 900, 1000)},
    open_files=1 << 20,
    owned={"api-token": Ownership(0o600, "root", True)},
    ktls=True,
    synchronised=True,
    unit=INSTALLED,
    now=NOON,
)


def a_document(apps: dict[str, App] | None = None, **settings: Any) -> Document:
    return Document(apps=apps or {}, settings=Settings(**settings))


def a_status(**values: Any) -> dict[str, Any]:
    known = {"name": "shop", "state": "online", "running": True, "wanted": 1, "port": 1}
    worker = WorkerStatus(instance=0, pid=1, state="online")
    status = AppStatus(**{**known, "user": "", "workers": (worker,), **values})
    plain: dict[str, Any] = msgspec.to_builtins(status)
    return plain


def a_certificate(**values: Any) -> dict[str, Any]:
    return {"name": "a.example", "state": "valid", "notAfter": None, "trouble": "", **values}


def confined(*, landlock: int = 6, fault: str = "", **app: Any) -> dict[str, Any]:
    values = {"name": "shop", "state": "on", "own_user": True, "released": True, "sealed": True}
    shop = AppSandboxStatus(**{**values, **app})
    return {"sandbox": SandboxStatus(landlock=landlock, ports_fault=fault, apps=(shop,))}


WITH_POSTFIX = {**confined(), "forwarder": "Postfix"}
ONE_USER = dict.fromkeys(("shop", "blog"), App(cwd="/", port=1, user="ood-shop"))
WITH_ONE_USER = {**confined(), "document": Document(apps=ONE_USER)}
FROM_CA: Any = {"source": "acme", "apps": ("shop",)}
BEHIND_NAT = {"names": {"a.example": ["203.0.113.7"]}, "addresses": frozenset({"10.0.0.5"})}
L4 = msgspec.structs.replace(Document(), services=(Service(host="10.0.0.1", port=80),))

UNVERIFIED = UPSTREAMS.parse("https://10.0.0.5 verify=false, https://10.0.0.6")


def a_cluster(*machines: dict[str, Any], majority: bool = True) -> dict[str, Any]:
    """Return facts about a cluster. Each of ``machines`` overrides a healthy machine's fields."""
    known = {
        "address": "10.0.0.5",
        "witness": False,
        "answers": True,
        "version": "1.0",
        "time": "2026-01-02T12:00:00.000Z",
        "clockAheadMs": 3,
        "certificateNotAfter": "2026-12-02T12:00:00.000Z",
        "addresses": ["10.0.0.5", "192.0.2.5"],
    }
    every = [{"name": f"server{n}", **known, **one} for n, one in enumerate(machines, 1)]
    return {"cluster": {"machines": every, "majority": majority}}


def floating(*machines: str) -> dict[str, Any]:
    """Return facts that place a floating address on ``machines``."""
    return {"floating": ({"address": "203.0.113.10", "machines": machines},)}


UNUSED = ("errorPages.503: /etc/503.html is not used: No such file or directory",)
WITHOUT_PAGE = {
    "problems": (
        msgspec.to_builtins(
            Problem(
                id="1", kind="service", subject="ood", since="", cause=f"All apps: {UNUSED[0]}."
            )
        ),
    ),
    "statuses": (a_status(trouble=UNUSED), a_status(name="blog", trouble=UNUSED)),
}

DISK_FULL = {
    "kind": "disk",
    "subject": "/",
    "apps": [],
    "cause": "The disk is full.",
    "command": "df -h",
    "silencedUntil": None,
    "machine": "",
}
SSH_FAULT = {
    "text": "sshd is not running",
    "remedies": [{"text": "start it", "command": "sudo systemctl start ssh"}],
    "isUnsafe": False,
}
CASES: tuple[tuple[Any, dict[str, Any], str, str, str], ...] = (
    # check, what differs from a healthy machine, level, part of the text, part of the fix
    (service.check_redis, {"has_old_redis": True}, WARN, "5 minutes", "restart"),
    (machine.check_node, {"node": None}, OK, "ood downloads", ""),
    (machine.check_node, {"node": ("/n", "v16.9.1")}, OK, "too old", ""),
    (machine.check_node, {"node": ("/n", "")}, WARN, "its version", "/n --version"),
    (machine.check_node, {}, OK, "Node.js v20.1.0", ""),
    (machine.check_npm, {"npm": ""}, OK, "npm is not installed", ""),
    (machine.check_kernel, {"ktls": False, "statuses": (a_status(),)}, OK, "HTTPS works", ""),
    (machine.check_kernel, {"ip_vs": True}, OK, "IPVS", ""),
    (machine.check_kernel, {"document": L4}, WARN, "relays", "modprobe ip_vs"),
    (
        machine.check_kernel,
        {"document": msgspec.structs.replace(L4, settings=Settings(balancer_engine="ipvs"))},
        FAIL,
        "IPVS is not available",
        "modprobe ip_vs",
    ),
    (
        machine.check_disk,
        {"disks": {"logs": DiskSpace(GB // 2, 4 * GB, 9, 9)}},
        WARN,
        "512.0 MB",
        "deleting",
    ),
    (
        machine.check_disk,
        {"disks": {"logs": DiskSpace(GB, 900 * GB, 9, 9)}},
        FAIL,
        "1.0 GB",
        "free some space",
    ),
    (
        machine.check_disk,
        {"disks": {"logs": DiskSpace(9 << 20, GB, 9, 9)}},
        FAIL,
        "9.0 MB",
        "free some space",
    ),
    (
        machine.check_disk,
        {"disks": {"logs": DiskSpace(50 * GB, 99 * GB, 1, 999)}},
        FAIL,
        "1 more",
        "",
    ),
    (machine.check_open_files_limit, {"open_files": 1024}, FAIL, "1024 files", "ulimit -n"),
    (machine.check_open_files_limit, {"open_files": 20_000}, WARN, "the service", "LimitNOFILE"),
    (machine.check_sshd, {"ssh_faults": (SSH_FAULT,)}, WARN, "can't log in", "start ssh"),
    (machine.check_sshd, {"ssh_faults": (SSH_FAULT | {"isUnsafe": True},)}, FAIL, "sshd", "ssh"),
    (machine.check_clock, {"synchronised": False}, WARN, "expired", "timedatectl set-ntp true"),
    (
        service.check_service,
        {"service_version": "", "service_fault": "ood is not running"},
        FAIL,
        "is not running",
        "systemctl start ood.service",
    ),
    (
        service.check_service,
        {"service_version": "", "service_fix": "start it: twistd", "unit": None},
        FAIL,
        "",
        "start it: twistd",
    ),
    (
        service.check_service,
        {"service_version": "", "forbidden": True, "service_fix": "run it as root"},
        WARN,
        "",
        "run it as root",
    ),
    (
        service.check_service,
        {"service_version": "0.9"},
        WARN,
        "0.9 is running",
        "systemctl restart",
    ),
    (
        firewall.check_firewall,
        {"firewalls": Firewalls(ufw="Default: deny (incoming)"), "ports": {"httpPort": 80}},
        WARN,
        "ufw closes port 80",
        "ufw allow 80/tcp",
    ),
    (
        apps.check_dns,
        {
            "names": {"a.example": frozenset({"104.16.0.1"})},
            "document": Document(settings=Settings(trusted_proxies=("104.16.0.0/13",))),
        },
        OK,
        "a trusted proxy",
        "",
    ),
    (
        service.check_unit,
        {"unit": UnitState(True, "inactive", "disabled")},
        WARN,
        "disabled",
        "ood install",
    ),
    (service.check_unit, {"unit": UnitState(False)}, WARN, "not installed", "sudo ood install"),
    (
        service.check_unit,
        {"unit": UnitState(True, "active", "disabled")},
        WARN,
        "disabled",
        "systemctl enable",
    ),
    (
        service.check_unit,
        {"unit": UnitState(True, "failed", "enabled")},
        FAIL,
        "failed",
        "journalctl",
    ),
    (
        service.check_document,
        {"document": None, "document_fault": "x is damaged"},
        FAIL,
        "x is damaged",
        "versions",
    ),
    (service.check_document, {"document": None, "root": False}, WARN, "", "sudo ood doctor"),
    (
        service.check_permissions,
        {"owned": {"api-token": Ownership(0o644, "root", True)}},
        FAIL,
        "other users can read /var/lib/ood/api-token (mode 644)",
        "chmod go-rwx",
    ),
    (
        service.check_permissions,
        {"owned": {".": Ownership(0o711, "root", True)}},
        OK,
        "/var/lib/ood is",
        "",
    ),
    (
        service.check_permissions,
        {"owned": {".": Ownership(0o777, "root", True)}},
        FAIL,
        "change",
        "chmod",
    ),
    (
        service.check_permissions,
        {"owned": {"run": Ownership(0o700, "eve", False)}},
        WARN,
        "eve",
        "chown",
    ),
    (
        service.check_ports,
        {"listeners": {**HEALTHY.listeners, 80: ListeningPort(7, "nginx", "root")}},
        FAIL,
        "port 80 (httpPort) is in use by nginx (process 7, user root)",
        "ood config --set httpPort 8080",
    ),
    (
        service.check_ports,
        {
            "service_version": "",
            "service_pids": (),
            "unit": UnitState(True, "activating", "enabled", 12, True),
            "listeners": {
                80: ListeningPort(1, "systemd", "root"),
                443: ListeningPort(12, "twistd", "root"),
            },
        },
        OK,
        "systemd, for ood, listens on port 443 (httpsPort)",
        "",
    ),
    (
        service.check_ports,
        {
            "service_version": "",
            "service_pids": (),
            "unit": UnitState(True, "failed", "enabled"),
            "listeners": {80: ListeningPort(1, "systemd", "root")},
        },
        FAIL,
        "port 80 (httpPort) is in use by systemd",
        "httpPort 8080",
    ),
    (
        service.check_ports,
        {"service_version": "", "listeners": {2016: ListeningPort()}},
        FAIL,
        "port 2016 (apiPort) is in use by another program",
        "apiPort 2017",
    ),
    (
        service.check_ports,
        {
            "listeners": {
                80: ListeningPort(7, "nginx", "root"),
                8080: ListeningPort(8, "jetty", "root"),
            }
        },
        FAIL,
        "port 80 (httpPort) is in use by nginx",
        "ood config --set httpPort 8081",
    ),
    (
        service.check_ports,
        {
            "listeners": {**HEALTHY.listeners, 80: ListeningPort(7, "nginx", "root")},
            "document": a_document({"a": App(cwd="/", port=8080)}),
        },
        FAIL,
        "port 80 (httpPort) is in use by nginx",
        "ood config --set httpPort 8081",
    ),
    (
        service.check_ports,
        {
            "root": False,
            "user": "eve",
            "service_version": "",
            "listeners": {},
        },
        FAIL,
        "eve is not allowed to listen on port 80",
        "httpPort 8080",
    ),
    (
        service.check_ports,
        {"listeners": {2016: ListeningPort(11), 443: ListeningPort(10)}},
        WARN,
        "nothing listens on port 80",
        "systemctl restart",
    ),
    (
        service.check_privileges,
        {
            "root": False,
            "user": "eve",
            "document": a_document({"shop": App(cwd="/", port=1, user="www")}),
        },
        FAIL,
        "only root can run shop",
        "sudo ood install",
    ),
    (
        service.check_privileges,
        {"document": a_document(SHOP)},
        WARN,
        "shop runs as root",
        "config -a shop --unset user",
    ),
    (
        service.check_certificates,
        {"certificates": (a_certificate(state="failed", trouble="no DNS"),)},
        FAIL,
        "is failed: no DNS",
        "ood cert show a.example",
    ),
    (
        service.check_certificates,
        {"certificates": (a_certificate(notAfter="2026-01-07T13:00:00Z"),)},
        WARN,
        "expires in 5 days",
        "ood cert show",
    ),
    (
        service.check_certificates,
        {"certificates": (a_certificate(notAfter="2026-03-02T13:00:00Z"),)},
        OK,
        "valid for 59 days",
        "",
    ),
    (service.check_certificates, {"certificates": (a_certificate(),)}, WARN, "no certificate", ""),
    (
        service.check_certificates,
        {"certificates": (a_certificate(notAfter="2026-03-02T13:00:00Z", trouble="no key"),)},
        WARN,
        "valid for 59 days: no key",
        "ood cert show",
    ),
    (
        service.check_certificates,
        {"certificates": (a_certificate(**FROM_CA, notAfter="2026-01-05T13:00:00Z"),)},
        OK,
        "valid for 3 days",
        "",
    ),
    (
        service.check_certificates,
        {"certificates": (a_certificate(**{**FROM_CA, "state": "expired", "apps": ()}),)},
        OK,
        "no app uses the certificate of a.example; to remove it: ood cert remove",
        "",
    ),
    (
        service.check_app_states,
        {"statuses": (a_status(state="errored"),)},
        FAIL,
        "shop is errored",
        "ood why shop",
    ),
    (
        service.check_problems,
        {"advice": listed_advice(a_status(pending_restart=True))},
        WARN,
        "shop: a restart is pending",
        "ood restart shop",
    ),
    (
        apps.check_apps,
        {"apps": {"shop": AppFacts("user www can't enter /srv", "give www the right")}},
        FAIL,
        "shop: user www can't enter /srv",
        "give www the right",
    ),
    (
        service.check_notify,
        {"notify_programs": {"/bin/page": "doesn't exist"}},
        FAIL,
        "/bin/page doesn't exist",
        "-g notify",
    ),
    (service.check_notify, {"document": Document(apps=SHOP)}, WARN, "nobody", "ood notify add"),
    (
        service.check_notify,
        {"document": Document(apps=SHOP, settings=Settings(notify=BLOG_ONLY))},
        WARN,
        "with the server or with shop",
        "ood notify add",
    ),
    (
        service.check_problems,
        {"problems": (DISK_FULL,)},
        FAIL,
        "The disk is full.",
        "df -h",
    ),
    (
        service.check_problems,
        {"problems": ({**DISK_FULL, "silencedUntil": "2026-01-02T00:00:00Z"},)},
        WARN,
        "(silenced)",
        "df -h",
    ),
    (
        service.check_backups,
        {"gaps": ({"app": "shop", "text": "its database", "hint": "ood database add"},)},
        WARN,
        "Not in the backup: shop: its database",
        "ood database add",
    ),
    (
        service.check_database_connections,
        {"connections": ({"app": "shop", "title": "PostgreSQL", "used": 80, "limit": 82},)},
        WARN,
        "shop uses 80 of its 82 connections",
        "smaller connection pool",
    ),
    (apps.check_apps, {"apps": {"shop": AppFacts()}}, OK, "can be started", ""),
    (apps.check_dns, {"names": {"a.example": ()}}, WARN, "doesn't resolve", "add an A record"),
    (apps.check_dns, {"names": {"a.example": ["127.0.1.1"]}}, OK, "this server", ""),
    (apps.check_dns, BEHIND_NAT, WARN, "behind NAT", "provider's firewall"),
    (
        apps.check_dns,
        {
            **BEHIND_NAT,
            "certificates": [
                {
                    "name": "a.example",
                    "source": "acme",
                    "state": "valid",
                    "apps": ["a"],
                    "notAfter": None,
                    "trouble": "",
                }
            ],
        },
        OK,
        "behind NAT",
        "",
    ),
    (
        cluster.check_quorum,
        a_cluster({}, {}, {}),
        OK,
        "3 of 3 servers reachable; the quorum survives",
        "",
    ),
    (
        cluster.check_quorum,
        a_cluster({}, {}, {"answers": False}),
        FAIL,
        "server3 (10.0.0.5) doesn't respond",
        "ood doctor",
    ),
    (
        cluster.check_quorum,
        a_cluster({}, {}, {"answers": False}),
        WARN,
        "2 of 3 servers reachable: if one more fails",
        "start server3",
    ),
    (cluster.check_quorum, a_cluster({}, {}), WARN, "if one more fails", "a witness is enough"),
    (
        cluster.check_quorum,
        a_cluster({}, {"answers": False}, majority=False),
        FAIL,
        "the cluster of 2 servers has no quorum",
        "until 2 are reachable",
    ),
    (
        cluster.check_machines,
        a_cluster({}, {"troubles": ["etcd is not running"]}),
        FAIL,
        "server2: etcd is not running",
        "on server2, see",
    ),
    (
        cluster.check_single_points,
        {**a_cluster({}, {}), "risks": ({"app": "shop", "machine": "server2", "outage": "down"},)},
        WARN,
        "shop can't run without server2",
        "ood cluster",
    ),
    (
        cluster.check_local_data,
        {**a_cluster({}, {}), "document": WRITING},
        WARN,
        "separate files on each server: notes.db",
        "ood move",
    ),
    (cluster.check_floating_ips, floating("server1"), OK, "is on server1", ""),
    (
        cluster.check_floating_ips,
        floating(),
        FAIL,
        "is not assigned to any server",
        "ood cluster address",
    ),
    (cluster.check_floating_ips, floating("a", "b"), FAIL, "is on a and b", "ood cluster"),
    (
        cluster.check_machines,
        a_cluster({}, {"clockAheadMs": -3200}),
        WARN,
        "the clock of server2 is 3.2 s behind",
        "timedatectl",
    ),
    (
        cluster.check_machines,
        a_cluster({}, {"version": "0.9"}),
        WARN,
        "server2 runs ood 0.9, but this server runs 1.0",
        "same version",
    ),
    (
        cluster.check_machines,
        a_cluster({}, {"certificateNotAfter": "2026-01-12T12:00:00.000Z"}),
        WARN,
        "cluster certificate of server2 expires in 10 days",
        "on server2, restart ood",
    ),
    (
        apps.check_dns,
        {"names": {"a.example": frozenset({"192.0.2.5"})}, **a_cluster({}, {})},
        OK,
        "points to a cluster member",
        "",
    ),
    (
        apps.check_dns,
        {"names": {"a.example": frozenset({"192.0.2.5", "192.0.2.9"})}, **a_cluster({}, {})},
        WARN,
        "also points to 192.0.2.9, which is not a cluster member",
        "dig +short a.example",
    ),
    (
        apps.check_dns,
        {"names": {"a.example": frozenset({"192.0.2.1"})}, "addresses": frozenset({"192.0.2.2"})},
        WARN,
        "points to 192.0.2.1, not to this server",
        "dig +short a.example",
    ),
    (
        apps.check_dns,
        {
            "names": {"a.example": frozenset({"192.0.2.1", "192.0.2.2"})},
            "addresses": frozenset({"192.0.2.2"}),
        },
        WARN,
        "also points to 192.0.2.1",
        "dig",
    ),
    (
        apps.check_dns,
        {"names": {"a.example": frozenset({"10.0.0.5"})}, "addresses": frozenset({"10.0.0.5"})},
        OK,
        "points to this server",
        "",
    ),
    (
        apps.check_stickiness,
        {
            "document": a_document({"chat": App(cwd="/", port=1, instances=4)}),
            "apps": {"chat": AppFacts(packages=frozenset({"socket.io"}))},
        },
        WARN,
        "chat uses socket.io with 4 workers",
        "ood config -a chat -s sticky cookie",
    ),
    (
        apps.check_upstreams,
        {"document": a_document({"api": App(type="proxy", port=1, upstreams=UNVERIFIED)})},
        WARN,
        "api: the certificate of https://10.0.0.5:443 is not verified",
        "caFile=PATH",
    ),
    (sandbox.check_sandbox, confined(), OK, "shop is sandboxed", ""),
    (sandbox.check_sandbox, WITH_POSTFIX, WARN, ".forward", "forward_path="),
    (sandbox.check_sandbox, WITH_POSTFIX, OK, "shop is partly sandboxed", ""),
    (sandbox.check_sandbox, WITH_ONE_USER, WARN, "its user with blog", "user new"),
    (sandbox.check_sandbox, confined(), WARN, "arguments", "ProtectProc"),
    (sandbox.check_sandbox, confined(landlock=0), WARN, "no Landlock", "5.13"),
    (sandbox.check_sandbox, confined(landlock=0), OK, "shop is partly sandboxed", ""),
    (sandbox.check_sandbox, confined(landlock=1), OK, "moving a file copies it", ""),
    (
        sandbox.check_sandbox,
        confined(fault="nftables"),
        WARN,
        "bypass other apps' access rules",
        "nf_tables",
    ),
    (
        sandbox.check_sandbox,
        confined(state="off"),
        WARN,
        "not sandboxed",
        "-s confine true",
    ),
    (
        sandbox.check_sandbox,
        confined(state="pending"),
        WARN,
        "still has workers",
        "ood restart shop",
    ),
    (
        sandbox.check_sandbox,
        confined(sealed=False),
        WARN,
        "modify its own code",
        "ood deploy shop",
    ),
    (
        sandbox.check_sandbox,
        confined(own_user=False),
        WARN,
        "shares its user",
        "-s user new",
    ),
)


class CheckTests(SynchronousTestCase):
    def test_each_case_has_the_expected_level_and_fix(self) -> None:
        """For each of ``CASES``, the worst matching finding has the expected level and fix."""
        order = (FAIL, WARN, OK)
        for check, changes, level, text, fix in CASES:
            facts = MachineFacts(**{**vars(HEALTHY), **changes})
            found = sorted(check(facts), key=lambda one: order.index(one.level))
            about = (check.__name__, changes)
            self.assertTrue([one for one in found if text in one.text], (about, found))
            chosen = next(one for one in found if text in one.text)
            self.assertEqual(chosen.level, level, about)
            self.assertIn(fix, chosen.fix, about)

    def test_healthy_machine_has_only_ok_findings(self) -> None:
        self.assertEqual({one.level for one in run_checks(HEALTHY)}, {OK})

    def test_every_fault_has_a_fix(self) -> None:
        """Every failure suggests a fix, and every check has an entry in ``CASES``."""
        for _, changes, *_ in CASES:
            for finding in run_checks(MachineFacts(**{**vars(HEALTHY), **changes})):
                if finding.level == FAIL and finding.text:
                    self.assertTrue(finding.fix, finding)
        self.assertEqual({check for check, *_ in CASES}, set(CHECKS))

    def test_missing_error_page_of_the_service_is_one_finding(self) -> None:
        findings = run_checks(MachineFacts(**{**vars(HEALTHY), **WITHOUT_PAGE}))
        self.assertEqual([found.check for found in findings if found.level == FAIL], ["service"])

    def test_check_that_does_not_apply_reports_nothing(self) -> None:
        for check, changes in (
            (service.check_unit, {"unit": None}),
            (machine.check_clock, {"synchronised": None}),
            (machine.check_npm, {"npm": "", "node": None}),
            (
                apps.check_stickiness,
                {
                    "document": a_document({"chat": App(cwd="/", port=1)}),
                    "apps": {"chat": AppFacts(packages=frozenset({"socket.io"}))},
                },
            ),
            (
                apps.check_stickiness,
                {
                    "document": a_document(
                        {"chat": App(cwd="/", port=1, instances=4, sticky="ip")}
                    ),
                    "apps": {"chat": AppFacts(packages=frozenset({"socket.io"}))},
                },
            ),
            (service.check_app_states, {"statuses": (a_status(),)}),
            (
                service.check_app_states,
                {"statuses": (a_status(certificate=AppCertificate(state="failed")),)},
            ),
        ):
            self.assertEqual(list(check(MachineFacts(**{**vars(HEALTHY), **changes}))), [])
