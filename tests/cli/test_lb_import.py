"""Importing keepalived and ipvsadm files. Unsupported lines are reported by number."""

from __future__ import annotations

import json
from pathlib import Path
from unittest import skipUnless

from hypothesis import given
from hypothesis import strategies as st

from ood.cli.lb.ipvsadm import read_ipvsadm
from ood.cli.lb.keepalived import read_keepalived
from tests.cli.test_lb import LbCase

SAMPLES = Path(__file__).parent / "lb_samples"
KEEPALIVED = SAMPLES / "keepalived.conf"
IPVSADM = SAMPLES / "ipvsadm.rules"
needs_port_names = skipUnless(Path("/etc/services").exists(), "netbase (apt install netbase)")


def servers(service):
    return [(one["id"], one["forwarder"], one["weight"]) for one in service["servers"]]


class ImportTests(LbCase):
    def imported(self, file):
        result = self.lb("import", str(file))
        notes = [line.removeprefix(f"{file}:") for line in result.err.splitlines()]
        return {service["id"]: service for service in self.kept()}, notes

    @needs_port_names
    def test_output_of_ipvsadm_save_is_imported(self) -> None:
        """The output of ipvsadm-save is imported, with numeric or named ports."""
        found, notes = self.imported(IPVSADM)
        self.assertEqual(
            {name: servers(service) for name, service in found.items()},
            {
                "tcp-203_0_113_10-80": [("10_0_0_11-8080", "m", 3), ("10_0_0_12-8080", "m", 0)],
                "tcp-203_0_113_10-443": [("10_0_0_11-443", "g", 1)],
                "udp-203_0_113_10-53": [("10_0_0_13-53", "i", 1)],
                "tcp-2001_db8__10-80": [("2001_db8__11-80", "m", 1)],
                "fwmark-7": [("10_0_0_11-0", "g", 1)],
                "fwmark6-8": [],
            },
        )
        web = found["tcp-203_0_113_10-80"]
        fields = [web[key] for key in ("scheduler", "persistence", "netmask")]
        self.assertEqual(fields, ["wrr", 600, "255.255.255.0"])
        self.assertEqual(found["tcp-203_0_113_10-443"]["flags"], ["sh-fallback", "sh-port"])
        self.assertEqual(found["udp-203_0_113_10-53"]["flags"], ["one-packet"])
        self.assertEqual([note.partition(": ")[0] for note in notes], ["1", "9"])

    def test_virtual_servers_of_keepalived_are_imported(self) -> None:
        """Virtual servers are imported with their groups, checks and inherited settings."""
        found, notes = self.imported(KEEPALIVED)
        names = [f"tcp-203_0_113_10-{port}" for port in (80, 443)]
        names += ["udp-203_0_113_10-53", "udp-203_0_113_11-53", "fwmark-3"]
        self.assertEqual(set(found), set(names))
        web = found[names[0]]
        self.assertEqual(servers(web), [("10_0_0_11-8080", "m", 3), ("10_0_0_12-8080", "m", 1)])
        check = {"type": "http", "path": "/up", "host": "www.example.com", "status": [200, 204]}
        check |= {"interval": 6.0, "timeout": 3.0, "retries": 2}
        self.assertEqual(json.loads(json.dumps(web["check"])), check)
        names = found["udp-203_0_113_11-53"]
        self.assertEqual((names["check"]["type"], names["check"]["on_failure"]), ("udp", "quiesce"))
        self.assertIn(r"\x07\x65\x78\x61\x6d\x70\x6c\x65", names["check"]["send"])
        self.assertEqual(
            [note.partition(" ")[0] for note in notes],
            ["2:", "11:", "26:", "28:", "40,", "76:", "91:", "98:", "101:"],
        )

    @needs_port_names
    def test_import_replaces_matching_services_and_keeps_others(self) -> None:
        """An import replaces matching services and keeps others. A dry run changes nothing."""
        for port in ("80", "81"):
            self.lb("add-service", "-O", "203.0.113.10", "-R", port)
        printed = json.loads(self.lb("import", str(IPVSADM), "--dry-run").out)
        self.assertEqual((len(printed), len(self.kept())), (6, 2))
        out = self.lb("import", str(IPVSADM)).out
        self.assertIn("Replaced tcp-203_0_113_10-80: 2 servers\n", out)
        self.assertIn("Added tcp-203_0_113_10-443: 1 server\n", out)
        self.assertEqual(len(self.kept()), 7)

    def test_weight_without_a_number_is_ignored(self) -> None:
        """A weight without a number is ignored, as in keepalived, instead of becoming 0."""
        text = "virtual_server 10.0.0.1 80 {\n real_server 10.0.0.2 80 {\n weight\n }\n}\n"
        imported = read_keepalived(text)
        self.assertNotIn("weight", imported.services[0]["servers"][0])
        self.assertEqual([note[0] for note in imported.notes], [3])

    def test_missing_file_or_one_without_services_is_an_error(self) -> None:
        empty = Path(self.mktemp())
        empty.write_text("global_defs {\n}\n")
        self.assertIn("no usable service", self.lb("import", str(empty), status=1).err)
        self.assertIn("can't read /nothing", self.lb("import", "/nothing", status=1).err)

    @given(
        st.sampled_from((KEEPALIVED, IPVSADM)),
        st.integers(0, 3000),
        st.integers(0, 9),
        st.sampled_from(("", "{", "}", '"', "\n", "x", "99999999", " é ", "$VIP")),
    )
    def test_corrupted_files_are_parsed_without_exceptions(
        self, file: Path, at: int, gone: int, put: str
    ) -> None:
        """Corrupted files are parsed without exceptions, and notes have valid line numbers."""
        text = file.read_text()
        text = text[:at] + put + text[at + gone :]
        read = read_keepalived if file is KEEPALIVED else read_ipvsadm
        lines = len(text.splitlines())
        self.assertTrue(all(1 <= line <= lines for line, _ in read(text).notes))
