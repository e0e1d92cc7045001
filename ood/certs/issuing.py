"""Renews certificates: txacme's issuing service, for ACME v2.

Unlike in txacme, short-lived certificates are renewed in proportion to their lifetime; failures are
persisted and cause increasing backoff; a CA may suggest the renewal time (RFC 9773); and an order
interrupted by a crash is resumed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from random import SystemRandom

import msgspec
from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.certs.client import AcmeClient
from ood.certs.core.schedule import (
    REFUSALS_MAX,
    OrderRateLimit,
    RenewalState,
    RenewalWindow,
    backoff_seconds,
    renewal_state,
    renewal_time,
    why_unfit,
    why_worse,
)
from ood.certs.errors import AcmeError, CertificateError
from ood.certs.interfaces import IResponder
from ood.certs.journal import IssuanceJournal, IssuanceRecord, PendingOrder
from ood.certs.pem import load_pair, new_key
from ood.certs.retries import after_lookup, after_refusal
from ood.certs.store import IssuedCertificate, IssuedCertificates
from ood.common.background import Background
from ood.common.speed import scaled_wait_seconds
from ood.errors import OodError, UnavailableError
from ood.model.http.domain_targets import DomainTarget, Target
from ood.system.dns.targets import FindTargets

CHECK_SECONDS = 600.0
"""Longest interval between checks: timers stop while a machine sleeps."""
SHORTEST_PAUSE_SECONDS = 1.0
"""Shortest interval between checks."""
ATTEMPTS_AT_ONCE = 10
"""Concurrent orders; the others wait."""

WINDOW_RETRY_SECONDS = 3600.0
"""Retry delay for fetching a renewal window, which is optional for renewal."""
RESUMABLE = frozenset(
    {"network", "broken", "timeout", "rateLimited", "serverInternal", "badNonce", "hook", "disk"}
)
"""Failures after which an order can still be resumed."""
VALIDATION_FAILURES = frozenset({"dns", "connection", "tls", "unauthorized", "incorrectResponse"})
"""Failures that the name's addresses may explain."""
DNS_POLL_SECONDS = 60.0
"""Interval between lookups of the names whose validation has failed."""
DNS_SPREAD_SECONDS = 60.0
"""Time for a changed record to reach all name servers, and for the CA's cache to expire."""


async def unknown_targets(names: Collection[str]) -> dict[str, DomainTarget]:
    """Stand in for DNS lookups."""
    return dict.fromkeys(names, DomainTarget())


def _is_refusal(error: OodError) -> bool:
    return isinstance(error, AcmeError) and error.kind in VALIDATION_FAILURES and not error.status


class AcmeIssuingService(Service):
    """Obtains certificates for a set of domains by ACME, and renews them when due.

    :param issued: the store for issued certificates.
    :param client: sends requests to the CA.
    :param clock: for pauses.
    :param responders: in order of preference.
    :param email: contact for the CA.
    :param panic: ``panic(failure, name)`` is called when an overdue certificate can't be renewed.
    :param now: returns the wall-clock time.
    :param journal: stores failures and orders.
    :param profile: the CA's certificate profile.
    :param preferred_chain: issuer of the last certificate in the chain.
    :param find_targets: looks up where names lead.
    :param ended: ``ended(name, obtained)`` is called after each attempt to get a certificate.
    :param replicated: fires when stored data is replicated to other machines, which may take over.
    """

    log = Logger()

    def __init__(
        self,
        issued: IssuedCertificates,
        client: AcmeClient,
        clock: IReactorTime,
        responders: Sequence[IResponder],
        *,
        now: Callable[[], datetime],
        journal: IssuanceJournal,
        key_type: str,
        email: str = "",
        panic: Callable[[Failure, str], None] | None = None,
        profile: str = "",
        preferred_chain: str = "",
        find_targets: FindTargets = unknown_targets,
        ended: Callable[[str, bool], None] = lambda _name, _obtained: None,
        replicated: Callable[[], Deferred[None]] = lambda: succeed(None),
    ) -> None:
        client.session.email = email
        self._issued = issued
        self.journal = journal
        self.ca_profile = f"{client.session.url} {profile}".strip()
        self._client = client
        self._clock = clock
        self.responders = tuple(responders)
        self._now = now
        self._panic = panic or self._log_panic
        self._key_type = key_type
        self._profile = profile
        self._preferred_chain = preferred_chain
        self._find_targets = find_targets
        self._is_watching_dns = False
        self._ended = ended
        self._replicated = replicated
        self._background = Background()
        self._windows_requested: set[tuple[str, str]] = set()
        self._rate = OrderRateLimit()
        self._wanted: tuple[str, ...] = ()
        self._issuing: dict[str, list[Deferred[None]]] = {}
        self._timer: IDelayedCall | None = None

    def startService(self) -> None:
        self.running = True
        for name, issued in self._issued.by_name.items():
            # After a crash a finished order may still be on record; it must not be resumed.
            order = self.journal.pending_order(name, self.ca_profile)
            if order is not None and order.key.encode() == issued.certificate.key_pem:
                self._record_success(name)
        self.check()

    def stopService(self) -> Deferred[None]:
        """Cancel attempts; fire when they have cleaned up."""
        self.running = False
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        return self._background.stop()

    def _record_success(self, name: str) -> None:
        self.journal.put(name, IssuanceRecord(ca_profile=self.ca_profile))
        self.journal.delete_order(name)

    def want(self, names: Iterable[str]) -> None:
        """Set the names to keep certificates for."""
        self._wanted = tuple(names)
        self.check()

    def _seconds(self) -> float:
        return self._now().timestamp()

    def _ari_id(self, name: str) -> str:
        current = self._issued.by_name.get(name)
        return "" if current is None else current.leaf.ari_id

    def _renewal_state(self, name: str) -> RenewalState:
        current, entry = self._issued.by_name.get(name), self.journal.entry(name)
        if current is None or why_unfit(current.leaf, [name], self._seconds()):
            return RenewalState.PANIC
        found = renewal_state(current.leaf.validity, self._seconds(), entry.window)
        if found is RenewalState.VALID and entry.ca_profile not in {"", self.ca_profile}:
            return RenewalState.REISSUE  # another CA or profile was chosen
        return found

    def check(self) -> None:
        """Start any orders that are due, and schedule the next check."""
        if not self.running:
            return
        now = self._seconds()
        due = [
            (one is RenewalState.REISSUE, name)
            for name in self._wanted
            if (one := self._renewal_state(name)) is not RenewalState.VALID
            and name not in self._issuing
            and self.journal.entry(name).next_try <= now
        ]
        for _, name in sorted(due)[: max(0, ATTEMPTS_AT_ONCE - len(self._issuing))]:
            _ = self.issue_cert(name).addErrback(lambda _: None)  # _attempt has recorded it
        for name in self._wanted:
            same_issuer = (
                self.journal.entry(name).ca_profile == self.ca_profile and name not in self._issuing
            )
            current = self._issued.by_name.get(name)
            if same_issuer and current is not None and current.leaf.validity.end > now:
                self._check_window(name, current.leaf.ari_id)
        if not self._is_watching_dns and self._refused_names():
            self._is_watching_dns = True
            self._background.run("watching DNS", self._watch_dns())
        self._schedule_check(now)

    def _refused_names(self) -> list[str]:
        waiting = (name for name in self._wanted if name not in self._issuing)
        return [name for name in waiting if self.journal.entry(name).dns]

    async def _watch_dns(self) -> None:
        try:
            await deferLater(self._clock, scaled_wait_seconds(DNS_POLL_SECONDS))
            targets = await self._find_targets(self._refused_names())
        finally:
            self._is_watching_dns = False
        soon = self._seconds() + scaled_wait_seconds(DNS_SPREAD_SECONDS)
        for name in targets.keys() - self._issuing.keys():
            entry = self.journal.entry(name)
            if (changed := after_lookup(entry, targets[name], soon)) != entry:
                self.journal.put(name, changed)
        self.check()

    def _schedule_check(self, now: float) -> None:
        moments = [now + CHECK_SECONDS]
        for name in self._wanted:
            entry, current = self.journal.entry(name), self._issued.by_name.get(name)
            if entry.next_try > now:
                moments.append(entry.next_try)
            if current is not None:
                moments.append(renewal_time(current.leaf.validity, entry.window))
        soonest = min((one for one in moments if one > now), default=now)
        pause = max(soonest - now, SHORTEST_PAUSE_SECONDS)
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = self._clock.callLater(pause, self.check)

    def _check_window(self, name: str, ari_id: str) -> None:
        """Request the renewal window of a certificate, if that is due."""
        window = self.journal.entry(name).window
        due = window is None or window.next_poll <= self._seconds()
        if due and (name, ari_id) not in self._windows_requested:
            self._windows_requested.add((name, ari_id))
            self._background.run(f"renewal information of {name}", self._fetch_window(name, ari_id))

    async def _fetch_window(self, name: str, ari_id: str) -> None:
        try:
            found = await self._client.renewal_info(ari_id)
            if found is None:
                return  # without ARI, ask only once per run
            if found[0] >= found[1]:
                raise AcmeError("answer", "the window ends before it begins")
        except AcmeError as error:
            self.log.info("no renewal information of {name}: {error}", name=name, error=error)
            await deferLater(self._clock, WINDOW_RETRY_SECONDS)
        else:
            if self._ari_id(name) == ari_id:
                self._record_window(name, *found)
        self._windows_requested.discard((name, ari_id))
        self.check()

    def _record_window(self, name: str, start: float, end: float, pause: float) -> None:
        """Choose a random time in the window, unless the one chosen before is still in it."""
        entry = self.journal.entry(name)
        before = entry.window
        keep = before is not None and start <= before.chosen <= end
        chosen = before.chosen if before and keep else SystemRandom().uniform(start, end)
        window = RenewalWindow(start, end, chosen, self._seconds() + pause)
        self.journal.put(name, msgspec.structs.replace(entry, window=window))

    def issue_cert(self, server_name: str, *, every_method: bool = False) -> Deferred[None]:
        """Get a certificate now; fire when it is stored.

        A name has one order at a time, which later callers share.

        :param every_method: whether to go on with the other methods after a failed validation.
        """
        waiter: Deferred[None] = Deferred()
        if server_name in self._issuing:
            self._issuing[server_name].append(waiter)
        else:
            self._issuing[server_name] = [waiter]
            self._background.run(
                f"certificate for {server_name}",
                self._attempt(server_name, every_method=every_method),
            )
        return waiter

    async def _attempt(self, name: str, *, every_method: bool) -> None:
        """Get a certificate, and record the outcome."""
        result: Failure | None = None
        try:
            await self._try_methods(name, every_method=every_method)
        except CancelledError:
            result = Failure()  # type: ignore[no-untyped-call]
        except OodError as error:
            result = Failure()  # type: ignore[no-untyped-call]
            await self._record_failure(name, error, result)
        except OSError as error:
            lost = AcmeError("disk", f"the certificate can't be saved: {error}")
            result = Failure(lost)  # type: ignore[no-untyped-call]
            await self._record_failure(name, lost, result)
        except Exception:
            result = Failure()  # type: ignore[no-untyped-call]
            self.log.failure("getting the certificate for {name} failed", name=name)
            unknown = AcmeError("unknown", "an internal error; see ood's log")
            await self._record_failure(name, unknown, result)
        finally:
            waiters = self._issuing.pop(name)
        self._ended(name, result is None)
        for waiter in waiters:
            waiter.callback(None) if result is None else waiter.errback(result)
        self.check()

    async def _record_failure(self, name: str, error: OodError, failure: Failure) -> None:
        if self._renewal_state(name) is RenewalState.VALID:
            # It was requested explicitly: the caller gets the error, and it isn't retried.
            self.log.warn("{name} was not renewed: {error}", name=name, error=error)
            return
        retry_after = error.retry_after if isinstance(error, AcmeError) else None
        kind = error.kind if isinstance(error, AcmeError) else ""
        server_error = isinstance(error, AcmeError) and error.status >= 500
        if kind not in RESUMABLE and not server_error and not isinstance(error, UnavailableError):
            self.journal.delete_order(name)
        entry = self.journal.entry(name)
        count, earlier_dns = entry.failures + 1, entry.dns
        pause = backoff_seconds(count, retry_after)
        entry = msgspec.structs.replace(
            entry, failures=count, next_try=self._seconds() + pause, problem=str(error), dns=None
        )
        self.journal.put(name, entry)
        if self._renewal_state(name) is RenewalState.PANIC:
            self._panic(failure, name)
        else:
            self.log.warn("{name} was not renewed: {error}", name=name, error=error)
        if _is_refusal(error):
            with suppress(CancelledError):  # the diagnosis is optional
                dns = (await self._find_targets([name]))[name]
                methods = [one.challenge_type for one in self._responders_for(name)]
                entry = msgspec.structs.replace(entry, dns=earlier_dns)
                self.journal.put(name, after_refusal(entry, dns, kind, methods))

    def _log_panic(self, failure: Failure, name: str) -> None:
        self.log.error("no certificate for {name}: {error}", name=name, error=failure.value)

    async def _try_methods(self, name: str, *, every_method: bool) -> None:
        """Order with each method in turn, or with one: another after each failure."""
        usable = self._responders_for(name)
        due = self.journal.entry(name).failures % len(usable)
        errors = []
        for first in range(len(usable)) if every_method else (due,):
            try:
                await self._issue(name, usable[first:] + usable[:first])
            except AcmeError as error:
                if not _is_refusal(error):
                    raise
                errors.append(error)
                self.journal.delete_order(name)
                entry = self.journal.entry(name)
                refusals = (*entry.refusals, self._seconds())[-REFUSALS_MAX:]
                self.journal.put(name, msgspec.structs.replace(entry, refusals=refusals))
                if error.kind == "dns" and all(one.challenge_type != "dns-01" for one in usable):
                    break  # the others need an address too
            else:
                return
        raise errors[0]

    async def _issue(self, name: str, responders: Sequence[IResponder]) -> None:
        wait = self._rate.reserve(self._clock.seconds())
        if wait > 0:
            await deferLater(self._clock, wait)
        order = self.journal.pending_order(name, self.ca_profile)
        key = order.key.encode() if order else new_key(self._key_type)
        entry = self.journal.entry(name)

        def began(url: str) -> Deferred[None]:
            self.journal.save_order(
                name, PendingOrder(url=url, key=key.decode(), ca_profile=self.ca_profile)
            )
            return self._replicated()

        chain = await self._client.issue(
            (name,),
            key,
            responders,
            profile=self._profile,
            replaces=self._ari_id(name) if entry.ca_profile == self.ca_profile else "",
            order=order.url if order else "",
            preferred_chain=self._preferred_chain,
            began=began,
        )
        new = IssuedCertificate(*load_pair(key, b"".join(chain), "acme"))
        await self._install(name, new, [key, *chain])

    async def _install(self, name: str, new: IssuedCertificate, objects: list[bytes]) -> None:
        """Replace the current certificate, unless the new one is worse."""
        current = self._issued.by_name.get(name)
        problem = why_unfit(new.leaf, [name], self._seconds())
        problem = problem or why_worse(current.leaf if current else None, new.leaf, self._seconds())
        if problem:
            raise CertificateError(f"the CA's certificate was not accepted: {problem}")
        await self._issued.keep(name, new, objects)
        self._record_success(name)
        with suppress(UnavailableError):  # it is served here, and others get it later
            await self._replicated()
        until = new.certificate.not_after
        self.log.info(
            "obtained a certificate for {name}, valid until {until:%Y-%m-%d}",
            name=name,
            until=until,
        )

    def _responders_for(self, name: str) -> list[IResponder]:
        """Return the responders that can validate ``name``."""
        usable = [
            one
            for one in self.responders
            if one.challenge_type == "dns-01" or not name.startswith("*.")
        ]
        if not usable:
            raise AcmeError(
                "unsupported",
                "wildcards can only be validated through DNS",
                "set acmeDnsProvider or acmeDnsHook, and keep dns-01 in acmeChallenges",
            )
        dns = self.journal.entry(name).dns
        if dns and dns.target is Target.PROXY:  # it terminates TLS
            return [one for one in usable if one.challenge_type != "tls-alpn-01"] or usable
        return usable
