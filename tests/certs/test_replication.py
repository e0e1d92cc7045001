"""Certificate sharing between cluster machines, without a CA."""

from __future__ import annotations

from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.certs.context import CertificateContext
from ood.certs.files import write_record
from ood.certs.manager import FILE_CHECK_SECONDS
from ood.certs.replication.directory import RETRY_SECONDS
from ood.certs.replication.manager import ClusterCertificateManager, ClusterDependencies
from ood.certs.store import DirectoryStore
from ood.errors import NotFoundError, UnavailableError
from ood.interfaces import Certificate
from ood.model.document import App, Document, Settings
from ood.problems.state_sources import CertificateSource
from tests.certs.ca import EPOCH
from tests.certs.machines import ClusterMachines
from tests.certs.pki import make_pair, write_pair
from tests.support.cluster import Members
from tests.support.shown import shown

SHOP = "shop.example.com"
LOCAL = "shop.test"
DAY = 86_400


class SharingTests(SynchronousTestCase):
    """Two machines with a directory each."""

    def setUp(self) -> None:
        self.clock = Clock()
        directory = Path(self.mktemp()).absolute()
        self.machines = ClusterMachines(directory, None, self.clock, "one", "two", now=self.now)

    def now(self) -> datetime:
        return EPOCH + timedelta(seconds=self.clock.seconds())

    def start(self, name: str, *domains: str, alone: bool = False) -> Any:
        part = self.machines.make(name, alone=alone)
        app = App(cwd="/", port=3001, domains=domains or (SHOP, LOCAL), running=True)
        part.converge(Document(settings=Settings(https_port=443), apps={"shop": app}))
        part.startService()
        self.addCleanup(lambda: part.running and part.stopService())
        return part

    def stop(self, name: str) -> None:
        self.successResultOf(self.machines.parts.pop(name).stopService())

    def keep(self, machine: str, name: str = SHOP) -> Path:
        """Store a certificate as an earlier run of the machine would have."""
        cert, key = make_pair([name], self.now(), timedelta(days=90))
        directory = self.machines.home(machine) / "certs" / "acme"
        self.successResultOf(DirectoryStore(directory).store(name, [key, cert]))
        return directory / f"{name}.pem"

    def find(self, machine: str, name: str = SHOP) -> Certificate | None:
        return shown(self.machines.parts[machine], name, self.now)

    def add(self, machine: str, name: str = SHOP) -> Any:
        files = self.machines.directory / f"{machine}-files"
        cert, key = write_pair(files, [name], self.now())
        return self.successResultOf(self.machines.parts[machine].add_certificate(cert, key, ""))

    def test_joining_merges_the_certificates_of_both_machines(self) -> None:
        """Joining merges both machines' certificates; for the same name, the newer one wins."""
        self.keep("one")
        self.keep("one", "old.example.com")
        self.clock.advance(10 * DAY)
        newer = self.keep("two").read_bytes()
        self.keep("two", "other.example.com")
        self.start("one")
        self.start("two")
        for machine in ("one", "two"):
            acme = self.machines.home(machine) / "certs" / "acme"
            names = {path.name for path in acme.iterdir()}
            self.assertEqual(names, {f"{SHOP}.pem", "old.example.com.pem", "other.example.com.pem"})
            self.assertEqual((acme / f"{SHOP}.pem").read_bytes(), newer)
        self.assertEqual(self.find("one"), self.find("two"))

    def test_missing_majority_is_reported_once_a_certificate_is_due(self) -> None:
        self.keep("one")
        self.machines.shared.quorum = False
        part = self.start("one")
        app = App(cwd="/", port=3001, domains=(SHOP,), running=True)
        settings = Settings(https_port=443, acme_agree_tos=True)
        part.converge(Document(settings=settings, apps={"shop": app}))
        self.assertEqual([status.trouble for status in part.statuses_if_loaded()], [""])
        self.clock.advance(61 * DAY)
        (problem,) = CertificateSource(
            self.clock, part.statuses_if_loaded, lambda _: True, self.now
        )()
        self.assertIn(
            "can't be renewed: no certificates are ordered while the cluster has no quorum",
            problem.cause,
        )

    def test_issuing_journals_are_merged(self) -> None:
        for machine, name in (("one", "a.example.com"), ("two", "b.example.com")):
            journal = self.machines.home(machine) / "certs" / "journal.json"
            write_record(journal, {name: {"failures": 3}})
            self.start(machine)
        for machine in ("one", "two"):
            content = (self.machines.home(machine) / "certs" / "journal.json").read_bytes()
            self.assertEqual(len(msgspec.json.decode(content)), 2)

    def test_account_key_and_record_come_from_the_same_machine(self) -> None:
        """The account key and the account record always come from the same machine."""
        for machine in ("one", "two"):
            accounts = self.machines.home(machine) / "certs" / "accounts"
            accounts.mkdir(parents=True)
            (accounts / "ca.key").write_text(machine)
            if machine == "two":
                (accounts / "ca.json").write_text(machine)
            self.start(machine)
        self.assertEqual([path.name for path in accounts.iterdir()], ["ca.key"])
        self.assertEqual((accounts / "ca.key").read_text(), "one")

    def test_removed_while_away(self) -> None:
        """A machine that was offline does not bring back a removed certificate."""
        self.keep("one", "old.example.com")
        self.start("one")
        self.start("two")
        self.stop("two")
        self.successResultOf(self.machines.parts["one"].remove_certificate("old.example.com"))
        part = self.start("two")
        self.assertRaises(NotFoundError, part.certificate, "old.example.com")

    def test_machine_without_a_majority_serves_but_refuses_changes(self) -> None:
        """Without a majority a machine keeps serving but refuses changes; it syncs up later."""
        self.start("one")
        self.add("one")
        self.machines.shared.quorum = False
        part = self.machines.parts["one"]
        before = self.find("one")
        cert, key = write_pair(self.machines.directory / "one-files", [SHOP], self.now())
        self.failureResultOf(part.add_certificate(cert, key, ""), UnavailableError)
        self.failureResultOf(part.remove_certificate(SHOP), UnavailableError)
        self.assertEqual(self.find("one"), before)
        self.clock.advance(FILE_CHECK_SECONDS)
        after = self.find("one")
        self.assertNotEqual(after, before)
        self.machines.shared.quorum = True
        self.clock.advance(RETRY_SECONDS)
        self.start("two")
        self.assertEqual(self.find("two"), after)

    def test_all_machines_serve_a_certificate_from_files_of_one(self) -> None:
        """All machines serve a certificate from one machine's files, and its renewals."""
        self.start("one")
        self.start("two")
        self.add("one")
        self.assertEqual(self.find("two"), self.find("one"))
        (status,) = self.machines.parts["two"].certificates()
        self.assertTrue(all(path.startswith("one:/") for path in status.files), status.files)
        before = self.find("two")
        write_pair(self.machines.directory / "one-files", [SHOP], self.now())
        self.clock.advance(FILE_CHECK_SECONDS)
        self.assertNotEqual(self.find("two"), before)
        self.assertEqual(self.find("two"), self.find("one"))

    def test_from_files_without_them(self) -> None:
        """A machine serves the certificate even if it starts while the files' owner is down."""
        self.start("one")
        self.add("one")
        served = self.find("one")
        self.start("two")
        self.stop("one")
        self.stop("two")
        self.machines.shared.quorum = False
        self.start("two")
        self.assertEqual(self.find("two"), served)

    def test_from_files_removed(self) -> None:
        """Any machine can remove a certificate from files, and the files are no longer read."""
        self.start("one")
        self.start("two")
        self.add("one")
        self.successResultOf(self.machines.parts["two"].remove_certificate(SHOP))
        for machine in ("one", "two"):
            self.assertIsNone(self.find(machine))
        self.clock.advance(FILE_CHECK_SECONDS)
        self.stop("one")
        self.start("one")
        self.assertIsNone(self.find("one"))

    def test_from_files_replaced(self) -> None:
        """Adding the certificate on another machine switches to that machine's files."""
        self.start("one")
        self.start("two")
        self.add("one")
        self.add("two")
        self.assertEqual(self.find("one"), self.find("two"))
        (status,) = self.machines.parts["one"].certificates()
        self.assertTrue(status.files[0].startswith("two:/"), status.files)

    def test_all_machines_sign_local_names_with_the_same_ca(self) -> None:
        self.start("one", LOCAL)
        self.start("two", LOCAL)
        found = [self.find(machine, LOCAL) for machine in ("one", "two")]
        chains = [one.chain_pem.split(b"-----END CERTIFICATE-----")[1] for one in found if one]
        self.assertEqual(len(chains), 2)
        self.assertEqual(*chains)

    def test_local_names_joined(self) -> None:
        """A joining machine replaces its own local CA with the cluster's."""
        self.start("two", LOCAL, alone=True)
        before = self.find("two", LOCAL)
        self.stop("two")
        self.start("one", LOCAL)
        authority = self.machines.home("one") / "certs" / "local" / "ca.pem"
        self.find("one", LOCAL)
        self.start("two", LOCAL)
        after = self.find("two", LOCAL)
        assert before
        assert after
        self.assertNotIn(authority.read_bytes(), before.chain_pem)
        self.assertIn(authority.read_bytes(), after.chain_pem)

    def test_machine_that_has_left_keeps_serving_shared_certificates(self) -> None:
        self.keep("one")
        self.start("one")
        self.start("two")
        served = self.find("two")
        self.stop("two")
        self.start("two", alone=True)
        self.assertEqual(self.find("two"), served)

    def test_name_may_resolve_to_any_machine_in_the_cluster(self) -> None:
        home = self.machines.home("one")
        context = CertificateContext(home, None, self.clock, self.now, *[lambda *_: None] * 4)
        members, has = Members("one", {"two": None}), {"203.0.113.10"}.__contains__
        peers = ClusterDependencies(self.machines.shared, members, home / "agreed.json", None, has)
        manager = ClusterCertificateManager(peers, context)
        self.assertTrue(manager.is_member("203.0.113.10"))
        self.assertFalse(manager.is_member("203.0.113.11"))

    def test_machine_that_takes_no_visitors_serves_no_certificates(self) -> None:
        part = self.start("one", alone=True)
        part.disable()
        self.start("two")
        self.assertEqual(part.served(), ({}, frozenset()))
