"""Certificates that machines of a cluster have in common, without a CA."""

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
from ood.certs.sharing.directory import RETRY_SECONDS
from ood.certs.sharing.manager import Peers, SharedCertificateManager
from ood.certs.store import DirectoryStore
from ood.errors import NotFoundError, UnavailableError
from ood.interfaces import Certificate
from ood.model.document import App, Document, Settings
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
        """Put a certificate where an earlier run of a machine would have."""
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

    def test_joined(self) -> None:
        """What two machines had before is there for both; of two for a name, the newer one."""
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

    def test_journals(self) -> None:
        """What is known of getting certificates is put together."""
        for machine, name in (("one", "a.example.com"), ("two", "b.example.com")):
            journal = self.machines.home(machine) / "certs" / "journal.json"
            write_record(journal, {name: {"failures": 3}})
            self.start(machine)
        for machine in ("one", "two"):
            content = (self.machines.home(machine) / "certs" / "journal.json").read_bytes()
            self.assertEqual(len(msgspec.json.decode(content)), 2)

    def test_account(self) -> None:
        """An account's key and its record are of one machine, never one of each."""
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
        """What was removed does not come back with a machine that was away."""
        self.keep("one", "old.example.com")
        self.start("one")
        self.start("two")
        self.stop("two")
        self.successResultOf(self.machines.parts["one"].remove_certificate("old.example.com"))
        part = self.start("two")
        self.assertRaises(NotFoundError, part.certificate, "old.example.com")

    def test_no_majority(self) -> None:
        """A machine by itself serves what it had and takes nothing; later, all get what it has."""
        self.start("one")
        self.add("one")
        self.machines.shared.majority = False
        part = self.machines.parts["one"]
        before = self.find("one")
        cert, key = write_pair(self.machines.directory / "one-files", [SHOP], self.now())
        self.failureResultOf(part.add_certificate(cert, key, ""), UnavailableError)
        self.failureResultOf(part.remove_certificate(SHOP), UnavailableError)
        self.assertEqual(self.find("one"), before)
        self.clock.advance(FILE_CHECK_SECONDS)
        after = self.find("one")
        self.assertNotEqual(after, before)
        self.machines.shared.majority = True
        self.clock.advance(RETRY_SECONDS)
        self.start("two")
        self.assertEqual(self.find("two"), after)

    def test_from_files(self) -> None:
        """A certificate that one machine has in files is served by all, and so is the next."""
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
        """It is served by a machine that starts while the one with the files is away."""
        self.start("one")
        self.add("one")
        served = self.find("one")
        self.start("two")
        self.stop("one")
        self.stop("two")
        self.machines.shared.majority = False
        self.start("two")
        self.assertEqual(self.find("two"), served)

    def test_from_files_removed(self) -> None:
        """Any machine can remove it, and none reads the files any more."""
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
        """Who adds it on another machine has that one's files read."""
        self.start("one")
        self.start("two")
        self.add("one")
        self.add("two")
        self.assertEqual(self.find("one"), self.find("two"))
        (status,) = self.machines.parts["one"].certificates()
        self.assertTrue(status.files[0].startswith("two:/"), status.files)

    def test_local_names(self) -> None:
        """Names of one's own network have certificates by one CA on all machines."""
        self.start("one", LOCAL)
        self.start("two", LOCAL)
        found = [self.find(machine, LOCAL) for machine in ("one", "two")]
        chains = [one.chain_pem.split(b"-----END CERTIFICATE-----")[1] for one in found if one]
        self.assertEqual(len(chains), 2)
        self.assertEqual(*chains)

    def test_local_names_joined(self) -> None:
        """A machine that had such a CA of its own takes that of the cluster."""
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

    def test_left(self) -> None:
        """A machine that has left goes on with all certificates, and changes them alone."""
        self.keep("one")
        self.start("one")
        self.start("two")
        served = self.find("two")
        self.stop("two")
        self.start("two", alone=True)
        self.assertEqual(self.find("two"), served)

    def test_addresses(self) -> None:
        """A name may lead to any machine."""
        home = self.machines.home("one")
        context = CertificateContext(home, None, self.clock, self.now, *[lambda *_: None] * 4)
        members, has = Members("one", {"two": None}), {"203.0.113.10"}.__contains__
        peers = Peers(self.machines.shared, members, home / "agreed.json", None, has)
        manager = SharedCertificateManager(peers, context)
        self.assertTrue(manager.is_ours("203.0.113.10"))
        self.assertFalse(manager.is_ours("203.0.113.11"))

    def test_witness(self) -> None:
        """A machine without visitors wants nothing."""
        part = self.start("one", alone=True)
        part.disable()
        self.start("two")
        self.assertEqual(part.served(), ({}, frozenset()))
