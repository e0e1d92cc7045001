"""Checks of the apps."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote

from ood.cli.doctor.facts import FAIL, OK, WARN, CheckResult, MachineFacts
from ood.cli.status.problems import is_reported
from ood.detect.runtime.scaling import NEEDS_STICKY
from ood.errors import Remedy
from ood.model.http.domain_targets import Target, judge_domain
from ood.model.http.upstreams import unverified_upstreams
from ood.model.remarks import CANNOT_START


def check_apps(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that each app can start: its user exists, and its files are present and readable."""
    findings = facts.findings
    for name, app in facts.apps.items():
        if app.obstacle and not is_reported(app.obstacle, facts.problems):
            yield CheckResult(
                FAIL, "app", f"{name}: {app.obstacle}", app.fix, code=CANNOT_START, subject=name
            )
        elif not (app.obstacle or findings.affects(name)):
            yield CheckResult(OK, "app", f"{name} can be started")


def check_dns(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that each public name resolves to this machine or to a cluster member."""
    addresses, target = facts.addresses, "this server"
    for one in facts.members:
        addresses, target = (
            addresses | {one["address"], *one.get("addresses", ())},
            "a cluster member",
        )
    proxies = facts.document.settings.trusted_proxies if facts.document else ()
    reached = {
        one["name"]
        for one in facts.certificates
        if one.get("source") == "acme" and one["state"] == "valid"
    }
    listed = {one["subject"] for one in (*facts.problems, *facts.advice) if one["kind"] == "dns"}
    for name, found in facts.names.items():
        if facts.document and facts.document.settings.is_tunnelled(name):
            yield CheckResult(OK, "dns", f"{name} is in tunnelDomains, so it may point elsewhere")
            continue
        dns = judge_domain(found, addresses, proxies, server=target)
        is_confirmed = dns.target is Target.NAT and name in reached
        if is_confirmed or dns.target in {Target.HERE, Target.PROXY}:
            yield CheckResult(OK, "dns", f"{name} {dns.text}")
        elif name not in listed:
            check = Remedy("to see its records", f"dig +short {quote(name)}")
            fix = (dns.advice, check) if dns.advice else check
            yield CheckResult(WARN, "dns", f"{name} {dns.text}", fix)


def check_stickiness(facts: MachineFacts) -> Iterator[CheckResult]:
    """Warn about multi-worker apps that need sticky sessions but have them turned off."""
    for name, app in facts.configured.items():
        known = facts.apps.get(name)
        used = sorted(known.packages & NEEDS_STICKY.keys()) if known else []
        if used and app.worker_count() > 1 and app.stickiness() == "off":
            text = (
                f"{name} uses {used[0]} with {app.worker_count()} workers: polling clients "
                "may reach a worker without their session"
            )
            fix = Remedy("", f"ood config -a {quote(name)} -s sticky cookie")
            yield CheckResult(WARN, "socket.io", text, (fix, "or have clients use WebSockets only"))


def check_upstreams(facts: MachineFacts) -> Iterator[CheckResult]:
    """Check that the certificates of TLS upstreams are verified."""
    for name, app in facts.configured.items():
        for address in unverified_upstreams(app.upstreams):
            text = (
                f"{name}: the certificate of {address} is not verified, so others "
                "could intercept the traffic"
            )
            fix = Remedy(
                "specify its CA with caFile=PATH instead of verify=false",
                f"ood config -a {quote(name)} -s upstreams UPSTREAMS",
            )
            yield CheckResult(WARN, "upstream", text, fix)
