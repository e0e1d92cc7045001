"""What counts as a home page that works, and how long ood waits for one."""

from __future__ import annotations

from itertools import count

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App
from ood.procmon.verification.home_page import check_home_page, log_with_response, warm_up_seconds
from ood.procmon.verification.visitor import PageResponse, PageVisit, parse_response
from tests.support.visitors import visitors


class HomePageTests(SynchronousTestCase):
    def check(self, answer, **settings):
        self.clock, app = Clock(), App(**settings)
        visitor = visitors(self.clock, answer)("shop.example", app)
        checking = check_home_page(visitor, lambda visit: warm_up_seconds(app, visit.status))
        checked = Deferred.fromCoroutine(checking)
        self.clock.pump([1] * 400)
        return self.successResultOf(checked)

    def warming(self, status, seconds):
        return lambda *_: PageResponse(status if self.clock.seconds() < seconds else 200)

    def test_refusals_are_answers_but_server_errors_and_silence_are_not(self):
        statuses = (200, 401, 403, 404, 429, 500, 502, 503, 0, None)
        working = [code for code in statuses if self.check(self.warming(code, 1000)).works]
        self.assertEqual(working, [200, 401, 403, 404, 429])

    def test_app_may_warm_up_for_listen_timeout_or_longer_if_it_says_so(self):
        self.assertTrue(self.check(self.warming(500, 25)).works)
        self.assertFalse(self.check(self.warming(500, 100)).works)
        self.assertTrue(self.check(self.warming(503, 100)).works)
        self.assertTrue(self.check(self.warming(500, 200), listen_timeout=300_000).works)

    def test_slow_page_gets_more_time(self):
        def slow(address, cookies, seconds):
            return deferLater(
                self.clock, min(seconds, 25), PageResponse, 200 if seconds > 25 else None
            )

        self.assertTrue(self.check(slow).works)

    def test_used_up_rate_limit_does_not_hide_an_error(self):
        requests = count()
        self.assertEqual(
            self.check(lambda *_: PageResponse(500 if next(requests) < 5 else 429)).status, 500
        )

    def test_error_behind_a_redirect_is_named_without_its_query(self):
        visit = self.check(
            lambda to, *_: PageResponse(302, "/in?key=1") if to.path == "/" else PageResponse(500)
        )
        self.assertEqual(visit.describe(), "GET /in returned 500")

    def test_app_may_insist_on_https_or_on_a_cookie(self):
        self.assertTrue(self.check(lambda to, *_: PageResponse(200 if to.secure else 500)).works)
        again = PageResponse(302, "/", ("seen=1",))
        self.assertEqual(
            self.check(lambda _, sent, __: PageResponse(200) if sent else again).status, 200
        )

    def test_loop_is_found_even_if_each_redirect_differs(self):
        numbers = count()
        self.assertTrue(
            self.check(lambda *_: PageResponse(302, "/", (f"id={next(numbers)}",))).loops
        )
        self.assertTrue(self.check(lambda *_: PageResponse(302, f"/?n={next(numbers)}")).loops)

    def test_redirect_to_another_server_is_no_loop(self):
        self.assertTrue(self.check(lambda *_: PageResponse(302, "https://login.example/")).works)
        self.assertTrue(
            self.check(lambda *_: PageResponse(302, "https://shop.example:8443/")).works
        )
        self.assertTrue(self.check(lambda *_: PageResponse(302, "/ui/"), frontend="dist").works)

    def test_error_response_is_shown_as_plain_text(self):
        data = b"HTTP/1.1 500 -\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nno \x1b[2Jdb\r\n0\r\n\r\n"
        self.assertEqual(
            log_with_response(["a"], PageVisit((parse_response(data),))),
            ("a", "Response: no [2Jdb"),
        )
