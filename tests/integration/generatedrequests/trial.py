"""A service with one site for each request path, and the generated visits to it."""

from __future__ import annotations

import hashlib
import json
import random
import socket
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

from ood.model.http.passwords import make_hash
from tests.integration.generatedrequests.generator import LONG_BYTES, Generated, Generator
from tests.integration.generatedrequests.visitors import Answer, ask_http1, ask_http2, connected
from tests.support.ood import RunningOod
from tests.support.ports import free_port
from tests.support.servers import NodeServer

APP = (Path(__file__).with_name("app.cjs")).read_text()
RULES = {
    "basicAuthPaths": "/admin",
    "deny": "127.0.0.9",
    "requestHeaders.X-Stage": "test",
    "rewrites./old/*": "/new/*",
    "rewrites./in/*": "/admin/*",
}
GUARDED = ("ruled", "remote")
"""The sites that have the rules."""
VISITOR, NEIGHBOUR, DENIED = "127.0.0.2", "127.0.0.3", "127.0.0.9"


class Way(NamedTuple):
    """A path from client to app.

    :ivar site: the app's name.
    """

    site: str
    http2: bool = False
    secure: bool = False


WAYS = (
    Way("handed"),
    Way("handed", secure=True),
    Way("piped"),
    Way("piped", http2=True),
    Way("ruled"),
    Way("ruled", secure=True),
    Way("ruled", http2=True),
    Way("ruled", http2=True, secure=True),
    Way("remote"),
    Way("remote"),
    Way("remote", http2=True),
)


class Trial:
    """Visits a service with generated requests.

    :param seed: determines all visits.
    """

    def __init__(self, service: RunningOod, seed: int) -> None:
        self._service = service
        self._seed = seed
        self._last = 0

    def run(self, visits: Iterable[int]) -> int:
        """Make the visits with these numbers; return how many requests an app answered.

        :raises AssertionError: a client got another's response, or bypassed a rule.
        """
        with ExitStack() as stack:
            self._start(stack)
            return sum(map(self._visit, visits))

    def _start(self, stack: ExitStack) -> None:
        service = self._service
        service.home.mkdir(mode=0o700)
        # With one edge, successive clients share its upstream connections.
        document = {"schema": 1, "settings": {"edges": 1}}
        (service.home / "config.json").write_text(json.dumps(document))
        stack.enter_context(service)
        upstream = NodeServer(APP.replace("GUARDED", "true"), free_port())
        stack.callback(upstream.stop)
        rules = {**RULES, "basicAuth.ann": make_hash(b"secret", b"0123456789abcdef")}
        self._add("handed", {})
        self._add("piped", {"handoff": "never"})
        self._add("ruled", rules)
        self._add("remote", rules, "--upstream", f"http://127.0.0.1:{upstream.where}")

    def _add(self, name: str, settings: Mapping[str, str], *options: str) -> None:
        """Start a site that runs the app, unless ``options`` name an upstream."""
        if not options:
            directory = self._service.directory / name
            directory.mkdir()
            script = APP.replace("GUARDED", "true" if name in GUARDED else "false")
            (directory / "server.js").write_text(script)
            options = ("--cwd", str(directory), "--port", str(free_port()))
        # Requests that forge a proxy's fields don't count as local.
        self._service.ood("init", name, *options, "--domain", f"{name}.localhost")
        if settings:
            words = [word for pair in settings.items() for word in ("-s", *pair)]
            self._service.ood("config", "-a", name, *words)
        self._service.ood("start", name)

    # A visit.

    def _visit(self, number: int) -> int:
        """Send some requests on one connection, then check that another client is unaffected."""
        chance = random.Random(f"{self._seed} {number}")
        way = chance.choice(WAYS)
        requests = Generator(chance).requests(way.site, self._last + 1)
        self._last += len(requests)
        if way.http2:
            requests = [request.http2() for request in requests]
        source = DENIED if chance.random() < 0.1 else VISITOR
        answers: list[Answer] = []
        try:
            with self._connected(way, source) as sock:
                if way.http2:
                    answers += ask_http2(sock, requests)
                else:
                    answers += ask_http1(
                        sock, requests, cut=chance.choice((None, None, 0, 9, 99, 999))
                    )
                if chance.random() < 0.5:
                    self._look_after(way.site)
            for site in {request.site for request in requests}:
                self._look_after(site)
            _see_faults(answers)
            _see_owners(source, requests, answers)
            if way.http2 or _in_order(requests):
                _compare(way, source, requests, answers)
        except AssertionError as error:
            said = "\n".join(repr(one if way.http2 else one.http1()) for one in requests)
            said = said.replace("x" * LONG_BYTES, "x...")
            raise AssertionError(
                f"{error}\nseed {self._seed}, visit {number}, {way}\n{said}\n{answers}"
            ) from None
        return sum(bool(answer.told) for answer in answers)

    def _connected(self, way: Way, source: str) -> socket.socket:
        if not way.secure:
            return connected(self._service.http_port, source)
        protocol = "h2" if way.http2 else "http/1.1"
        name = f"{way.site}.localhost"
        return connected(self._service.https_port, source, secure=protocol, name=name)

    def _look_after(self, site: str) -> None:
        """Send a request as the site's next client, and check that it gets its own response."""
        self._last += 1
        closing = [(b"Connection", b"close")]
        own = Generated(site, self._last, b"GET", b"/", f"{site}.localhost".encode(), closing)
        with connected(self._service.http_port, NEIGHBOUR) as sock:
            answers = ask_http1(sock, [own])
        assert answers, "the next visitor gets no answer"
        _see_faults(answers)
        _see_owners(NEIGHBOUR, [own], answers)
        _check(NEIGHBOUR, own, answers[0])


# Checks of the responses.


def _see_faults(answers: Sequence[Answer]) -> None:
    """Assert that the app reported no faults; it reports each once, to any client."""
    for told in [answer.told for answer in answers if answer.told]:
        assert not told["faults"], (told["faults"], told["seen"])


def _see_owners(source: str, requests: Sequence[Generated], answers: Sequence[Answer]) -> None:
    """Assert that no client got the response to another client's request."""
    own = {(source, str(request.number)) for request in requests}
    for told in [answer.told for answer in answers if answer.told]:
        assert (told["client"], told["number"]) in own, "an answer to somebody else"


def _in_order(requests: Sequence[Generated]) -> bool:
    """Return whether the requests are such that none is refused while others are answered.

    A refusal closes the connection, and where Node parses the requests it may overtake earlier
    responses.
    """
    return all(request.sound for request in requests) and all(one.minor for one in requests[:-1])


def _compare(
    way: Way, source: str, requests: Sequence[Generated], answers: Sequence[Answer]
) -> None:
    """Assert that each request is answered for as long as the connection must stay open."""
    for request, answer in zip_longest(requests, answers):
        if not (request.sound and answer is not None and answer.status):
            assert way.http2 and not _in_order(requests), "no answer"
            continue
        if answer.status == 421 and requests[0].site == "handed" and request.site in GUARDED:
            return  # a site can't vouch for a client to a site with address rules
        _check(source, request, answer)
        if not way.http2 and (not answer.told or request.form in (b"early", b"close")):
            return  # an unread body closes the connection


def _check(source: str, request: Generated, answer: Answer) -> None:
    """Assert that the app read what was sent, or that ood had a reason to refuse it."""
    told = answer.told
    if source == DENIED and request.site in GUARDED:
        assert answer.status in (400, 403), answer
    elif not told:
        assert request.site in GUARDED and not request.plain, f"{request.target!r} is refused"
        assert answer.status in (400, 401), answer
    else:
        assert told["number"] == str(request.number), "an answer to another request"
        assert told["method"] == request.method.decode(), told["method"]
        if request.plain:
            assert told["url"] == request.target.decode(), told["url"]
        if request.form != b"early":
            assert told["body"] == hashlib.md5(request.body).hexdigest(), "another body"
