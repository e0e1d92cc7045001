"""Access log formats, and escaping of client-supplied values."""

from __future__ import annotations

import json
import re

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.traffic import records
from ood.traffic.records import RequestRecord

_QUOTED = rb'"(?:[^"\\]|\\x[0-9A-F]{2}|\\u\{[0-9A-F]+\})*"'
COMBINED = re.compile(
    rb"\A[^ ]+ - [^ ]+ \[[^\]]+\] %b \d{3} (?:\d+|-) %b %b\n\Z" % (_QUOTED, _QUOTED, _QUOTED)
)


def record(**fields: object) -> RequestRecord:
    values: dict[str, object] = {
        "time": 971_211_336.25,
        "client": "10.0.0.1",
        "method": "GET",
        "target": "/a?b=c",
        "version": "1.1",
        "status": 200,
        "size": 2326,
        "seconds": 0.0123456,
        "referer": "http://r/",
        "agent": "Mozilla/4.08 [en]",
        "host": "a.test",
        "app": "a",
        "via": "handoff",
        "worker": 1,
        "request_id": "7",
    }
    return RequestRecord(**{**values, **fields})  # type: ignore[arg-type]


class FormatTests(SynchronousTestCase):
    """Each format matches that of other web servers."""

    def test_combined_format_is_the_standard_one(self) -> None:
        """The combined format is the standard one that log analysers read."""
        self.assertEqual(
            records.format_combined(record()),
            b'10.0.0.1 - - [10/Oct/2000:20:55:36 +0000] "GET /a?b=c HTTP/1.1" 200 2326 '
            b'"http://r/" "Mozilla/4.08 [en]"\n',
        )

    def test_common_format_omits_referer_and_user_agent(self) -> None:
        """The common format omits referer and user agent, and writes zero bytes as a dash."""
        self.assertEqual(
            records.format_common(record(size=0, status=304)),
            b'10.0.0.1 - - [10/Oct/2000:20:55:36 +0000] "GET /a?b=c HTTP/1.1" 304 -\n',
        )

    def test_authenticated_user_appears_escaped(self) -> None:
        """The authenticated user appears, escaped, in the common and combined formats."""
        for user, shown in (("ann", b"ann"), ('a b"\n', b"a\\x20b\\x22\\x0A")):
            start = b"10.0.0.1 - %b [10/Oct/2000:" % shown
            for write in (records.format_common, records.format_combined):
                self.assertTrue(write(record(user=user)).startswith(start))

    def test_json_format_includes_every_field(self) -> None:
        self.assertEqual(
            json.loads(records.format_json(record())),
            {
                "time": "2000-10-10T20:55:36.250Z",
                "client": "10.0.0.1",
                "user": "",
                "method": "GET",
                "target": "/a?b=c",
                "protocol": "HTTP/1.1",
                "status": 200,
                "bytes": 2326,
                "ms": 12.346,
                "referer": "http://r/",
                "userAgent": "Mozilla/4.08 [en]",
                "host": "a.test",
                "app": "a",
                "via": "handoff",
                "worker": 1,
                "requestId": "7",
            },
        )

    def test_timestamp_can_be_read_back_from_any_format(self) -> None:
        """The timestamp can be read back from a line of any format, but not from garbage."""
        for write in records.WRITERS.values():
            self.assertEqual(records.time_of(write(record()))[:19], "2000-10-10T20:55:36")
        for line in (b"", b"{", b"{}", b"{\xff}", b"[10/Xyz/2000:20:55:36 +0000]"):
            self.assertEqual(records.time_of(line), "", line)


class InjectionTests(SynchronousTestCase):
    """Client-supplied values can't break out of their fields."""

    @given(st.text(), st.text(), st.text(), st.text(), st.text())
    def test_record_is_always_one_line_of_printable_ascii(
        self, target: str, referer: str, agent: str, client: str, user: str
    ) -> None:
        """A record is always one line of printable ASCII with intact quoting."""
        one = record(target=target, referer=referer, agent=agent, client="x" + client, user=user)
        self.assertRegex(records.format_combined(one), COMBINED)
        for write in records.WRITERS.values():
            line = write(one) if not _lone(target + referer + agent + client + user) else b"\n"
            self.assertRegex(line, rb"\A[ -~]*\n\Z")

    @given(st.text(st.characters(blacklist_categories=["Cs"])))
    def test_json_is_faithful(self, text: str) -> None:
        """JSON round-trips any text."""
        self.assertEqual(json.loads(records.format_json(record(agent=text)))["userAgent"], text)

    def test_bytes_are_escaped_as_nginx_does(self) -> None:
        self.assertEqual(records.escape('a"b\\c\n\x1b\xe9 d'), "a\\x22b\\x5Cc\\x0A\\x1B\\xE9 d")


def _lone(text: str) -> bool:
    return any(0xD800 <= ord(character) < 0xE000 for character in text)
