"""HTTP health check requests and responses."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.net.health_probes import health_request, is_monitoring_request, read_status


class HttpTests(SynchronousTestCase):
    def test_request_is_complete_and_asks_to_close_the_connection(self) -> None:
        asked = health_request("/up", "example.com")
        self.assertTrue(asked.startswith(b"GET /up HTTP/1.1\r\nHost: example.com\r\n"))
        self.assertTrue(asked.endswith(b"Connection: close\r\n\r\n"))
        piped = health_request("/up", "example.com", piped=True)
        self.assertTrue(piped.endswith(b"\r\nX-Ood-Peer: 127.0.0.1 1 80\r\n\r\n"))

    def test_status_is_known_once_its_line_is_complete(self) -> None:
        """The status is known once its line is complete; a non-HTTP response gives 0."""
        self.assertIsNone(read_status(b"HTTP/1.1 20"))
        self.assertEqual(read_status(b"HTTP/1.1 204 No Content\r\n"), 204)
        self.assertEqual(read_status(b"HTTP/1.0 503\r\n"), 503)
        for wrong in (b"SSH-2.0\r\n", b"HTTP/1.1 2000 \r\n", b"\n", b"x" * 5000):
            self.assertEqual(read_status(wrong), 0, wrong)

    def test_interim_responses_are_skipped(self) -> None:
        """Interim (1xx) responses are skipped."""
        hints = b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n"
        for more, status in ((b"", None), (b"\r\n", None), (b"\r\nHTTP/1.1 200 OK\r\n", 200)):
            self.assertEqual(read_status(hints + more), status)

    def test_endless_interim_responses_are_not_http(self) -> None:
        hints = b"HTTP/1.1 103 Early Hints\r\n"
        for endless in ((hints + b"\r\n") * 100, hints + b"x" * 100_000):
            self.assertEqual(read_status(endless), 0)

    def test_monitors_are_distinguished_from_visitors(self) -> None:
        """Monitors are distinguished from visitors by User-Agent or by the health path."""
        for agent, found in (
            (b"Mozilla/5.0+(compatible; UptimeRobot/2.0)", True),
            (b"ood", True),
            (b"Mozilla/5.0 Firefox/146.0 (good)", False),
            (b"", False),
        ):
            fields = b"Host: a.example\r\nuser-agent: %b\r\n" % agent
            self.assertEqual(is_monitoring_request(b"GET", b"/", fields, "/up"), found, agent)

    def test_health_path_is_a_check_only_for_tools(self) -> None:
        self.assertTrue(
            is_monitoring_request(b"GET", b"/up?full", b"User-Agent: curl/8\r\n", "/up")
        )
        self.assertTrue(is_monitoring_request(b"HEAD", b"/up?deep=1", b"", "/up?deep=1"))
        self.assertFalse(is_monitoring_request(b"GET", b"/upload", b"", "/up"))
        self.assertFalse(is_monitoring_request(b"GET", b"/", b"", "/"))
        for field in (b"User-Agent: Mozilla/5.0", b"Accept: text/html", b"cookie: a=1"):
            self.assertFalse(is_monitoring_request(b"GET", b"/up", field + b"\r\n", "/up"), field)

    def test_request_that_changes_something_is_no_check(self) -> None:
        self.assertFalse(is_monitoring_request(b"POST", b"/up", b"User-Agent: Datadog\r\n", "/up"))
