"""Challenge responses, shared so that the CA can ask any machine."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec
from twisted.internet.defer import Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from ood.certs.client import Challenge
from ood.certs.interfaces import IResponder
from ood.common.background import Background
from ood.common.waiting import Waiters
from ood.errors import UnavailableError

READY_SECONDS = 5.0
"""Time for the other machines to get ready; a slower one is unlikely to be asked."""

Put = Callable[[Mapping[str, "bytes | None"]], "Deferred[None]"]


class ClusterChallenge(msgspec.Struct, frozen=True):
    """A pending ACME challenge, as sent to the other machines of the cluster.

    :ivar name: the name to validate.
    :ivar thumbprint: the thumbprint of the account key.
    """

    type: str
    name: str
    thumbprint: str


class ClusterChallenges:
    """Shares ACME challenge responses in a cluster, so that any machine can answer the CA.

    :param me: the name of this machine.
    :param others: returns the names of the other machines that a CA may reach.
    :param responders: answer on this machine.
    :param put: sends to all machines, including this one: ``TOKEN`` has the answer, and
        ``TOKEN/MACHINE`` says that a machine is ready.
    """

    log = Logger()

    def __init__(
        self,
        me: str,
        others: Callable[[], frozenset[str]],
        clock: IReactorTime,
        responders: tuple[IResponder, ...],
        put: Put,
    ) -> None:
        self._me = me
        self._others = others
        self._clock = clock
        self._responders = {one.challenge_type: one for one in responders}
        self._put = put
        self._known: dict[str, ClusterChallenge] = {}
        self._ready: dict[str, set[str]] = {}
        self._started_here: set[str] = set()
        self._changed = Waiters()
        self._background = Background()

    def learn(self, values: Mapping[str, bytes | None]) -> None:
        """Apply the answers that machines have published."""
        new = {}
        for key, value in values.items():
            token, _, machine = key.partition("/")
            if machine:
                if value is not None:
                    self._ready.setdefault(token, set()).add(machine)
            elif value is None:
                self._end(token)
            else:
                self._known[token] = answer = msgspec.msgpack.decode(value, type=ClusterChallenge)
                challenge = Challenge(answer.type, token, answer.thumbprint)
                self._responders[answer.type].start_responding(answer.name, challenge, challenge)
                if token not in self._started_here:
                    new[f"{token}/{self._me}"] = b""
        self._changed.release()
        if new:
            self._background.run("answering a CA", self._publish(new))

    def _end(self, token: str) -> None:
        self._ready.pop(token, None)
        answer = self._known.pop(token, None)
        if answer is not None:
            challenge = Challenge(answer.type, token, answer.thumbprint)
            self._responders[answer.type].stop_responding(answer.name, challenge, challenge)

    async def _publish(self, values: Mapping[str, bytes | None]) -> None:
        try:
            await self._put(values)
        except UnavailableError as error:
            self.log.info("can't send a challenge to the other servers: {error}", error=error)

    async def begin(self, token: str, answer: ClusterChallenge) -> None:
        """Publish an answer, and wait for the other machines to be ready to serve it."""
        self._started_here.add(token)
        await self._put({token: msgspec.msgpack.encode(answer)})
        end = self._clock.seconds() + READY_SECONDS
        while missing := self._others() - self._ready.get(token, set()):
            left = end - self._clock.seconds()
            try:
                await self._changed.wait().addTimeout(max(left, 0.0), self._clock)
            except TimeoutError:
                late = ", ".join(sorted(missing))
                self.log.warn("{late} may not answer the CA yet", late=late)
                return

    async def end(self, *tokens: str) -> None:
        """Withdraw an answer from all machines."""
        self._started_here -= {*tokens}
        seen = [f"{token}/{machine}" for token in tokens for machine in self._ready.get(token, ())]
        await self._publish(dict.fromkeys([*tokens, *seen]))

    async def end_all(self) -> None:
        """Remove answers of a machine that no longer orders."""
        left = {*self._known, *self._ready}
        if left:
            await self.end(*left)

    def stop(self) -> Deferred[None]:
        """Cancel pending work."""
        return self._background.stop()


@implementer(IResponder)
class ClusterResponder:
    """Answers one type of ACME challenge on all machines of a cluster."""

    def __init__(self, challenge_type: str, answers: ClusterChallenges) -> None:
        self.challenge_type = challenge_type
        self._answers = answers

    def start_responding(
        self, server_name: str, challenge: Challenge, response: Challenge
    ) -> Deferred[None]:
        """Start responding; the Deferred fires when all machines are ready."""
        thumbprint = response.key_authorization.removeprefix(f"{challenge.token}.")
        answer = ClusterChallenge(self.challenge_type, server_name, thumbprint)
        return Deferred.fromCoroutine(self._answers.begin(challenge.token, answer))

    def stop_responding(
        self,
        server_name: str,  # noqa: ARG002
        challenge: Challenge,
        response: Challenge,  # noqa: ARG002
    ) -> Deferred[None]:
        return Deferred.fromCoroutine(self._answers.end(challenge.token))
