"""A shop that numbers its orders, and visitors who notice a lost order or a second copy."""

from __future__ import annotations

import secrets
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException

from tests.support.http import Answer
from tests.support.ood import wait_until
from tests.support.pacing import paced

SHOP = """
const fs = require('fs'), file = `${process.env.HOME}/orders`
const orders = () => (fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : '')
require('http').createServer((request, response) => {
  if (request.url.startsWith('/order/')) fs.appendFileSync(file, `${request.url.slice(7)}\\n`)
  if (request.url === '/orders') response.end(orders())
  else response.end(String(orders().split('\\n').length - 2))
}).listen(process.env.PORT)
"""
"""Responds to an order with its position among all orders."""
PAUSE_SECONDS = 0.1
"""Pause between a visitor's orders."""


class Customers:
    """Visitors who order continuously, one at each server.

    If two copies ever accept orders, the live one lacks an order or has it at another position.

    :param servers: each sends a request for a path to one server.
    """

    def __init__(self, servers: Sequence[Callable[[str], Answer]]) -> None:
        self._positions: dict[str, int] = {}
        self._end = threading.Event()
        self._threads = [
            threading.Thread(target=self._order, args=[server], daemon=True) for server in servers
        ]
        for thread in self._threads:
            thread.start()

    def _order(self, server: Callable[[str], Answer]) -> None:
        for _ in paced(self._end, PAUSE_SECONDS):
            order = secrets.token_hex(6)
            with suppress(OSError, HTTPException):
                answer = server(f"/order/{order}")
                if answer.status == HTTPStatus.OK:
                    self._positions[order] = int(answer.body)

    def missing(self, server: Callable[[str], Answer]) -> list[str]:
        """Wait for another order; return the acknowledged ones that a server's copy lacks."""
        count = len(self._positions)
        wait_until(lambda: len(self._positions) > count, "the shop accepts an order")
        acknowledged, answers = self._positions.copy(), list[Answer]()

        def has_answered() -> bool:
            with suppress(OSError, HTTPException):
                answers[:] = [server("/orders")]
            return bool(answers) and answers[0].status == HTTPStatus.OK

        wait_until(has_answered, "the shop lists its orders")
        stored = {order: at for at, order in enumerate(answers[0].body.decode().split())}
        return [order for order, at in acknowledged.items() if stored.get(order) != at]

    def leave(self) -> None:
        self._end.set()
        for thread in self._threads:
            thread.join()
