"""A blocking connection through libpq, the library that comes with PostgreSQL's programs.

Unlike psql it has no commands of its own, and the server takes only one statement at a time. So
whatever is sent can do no more than its first words say.
"""

from __future__ import annotations

import ctypes
from ctypes import c_char_p, c_int, c_void_p
from typing import Any

LIBRARY = "libpq.so.5"
_SUCCESS, _COPY_IN = {1, 2}, 4
"""Values of ExecStatusType."""
_IDLE = 0
"""Value of PGTransactionStatusType."""
_Receiver = ctypes.CFUNCTYPE(None, c_void_p, c_void_p)
_IGNORE_NOTICE = _Receiver(lambda _argument, _notice: None)
_FUNCTIONS: dict[str, tuple[Any, ...]] = {
    "PQconnectdb": (c_void_p, c_char_p),
    "PQstatus": (c_int, c_void_p),
    "PQserverVersion": (c_int, c_void_p),
    "PQtransactionStatus": (c_int, c_void_p),
    "PQerrorMessage": (c_char_p, c_void_p),
    "PQsetNoticeReceiver": (c_void_p, c_void_p, _Receiver, c_void_p),
    "PQexecParams": (c_void_p, c_void_p, c_char_p, c_int, *[c_void_p] * 4, c_int),
    "PQputCopyData": (c_int, c_void_p, c_char_p, c_int),
    "PQputCopyEnd": (c_int, c_void_p, c_char_p),
    "PQgetResult": (c_void_p, c_void_p),
    "PQresultStatus": (c_int, c_void_p),
    "PQresultErrorField": (c_char_p, c_void_p, c_int),
    "PQntuples": (c_int, c_void_p),
    "PQgetvalue": (c_char_p, c_void_p, c_int, c_int),
    "PQclear": (None, c_void_p),
}
"""The type of each function's result, and those of its arguments."""


class ServerError(Exception):
    """An error from the PostgreSQL server, or a failed connection to it.

    :ivar state: the SQLSTATE; empty if the connection failed.
    :ivar in_function: whether it happened while the statement ran a function.
    """

    def __init__(self, message: str, state: str = "", *, in_function: bool = False) -> None:
        super().__init__(" ".join(message.split()))
        self.state = state
        self.in_function = in_function


class LibpqConnection:
    """A blocking connection to PostgreSQL, which stays open until the process exits.

    :param parameters: libpq's connection string.
    :raises ServerError: from all methods.
    """

    def __init__(self, parameters: str) -> None:
        self._pq = ctypes.CDLL(LIBRARY)
        for name, (result, *arguments) in _FUNCTIONS.items():
            function = getattr(self._pq, name)
            function.restype, function.argtypes = result, arguments
        self._handle = self._pq.PQconnectdb(parameters.encode())
        if self._pq.PQstatus(self._handle) != 0:
            raise self._failure()
        self._pq.PQsetNoticeReceiver(self._handle, _IGNORE_NOTICE, None)
        self.version: int = self._pq.PQserverVersion(self._handle) // 10000

    @property
    def in_transaction(self) -> bool:
        return bool(self._pq.PQtransactionStatus(self._handle) != _IDLE)

    def run(self, statement: bytes | str) -> None:
        self._pq.PQclear(self._execute(statement, _SUCCESS))

    def column(self, query: str) -> list[str]:
        """Return the first column of a query's result."""
        result = self._execute(query, _SUCCESS)
        rows = range(self._pq.PQntuples(result))
        values = [self._pq.PQgetvalue(result, row, 0) for row in rows]
        self._pq.PQclear(result)
        return [value.decode("utf-8", "replace") for value in values]

    def begin_copy(self, statement: bytes) -> None:
        self._pq.PQclear(self._execute(statement, {_COPY_IN}))

    def copy(self, data: bytes) -> None:
        if self._pq.PQputCopyData(self._handle, data, len(data)) != 1:
            raise self._failure()

    def end_copy(self) -> None:
        if self._pq.PQputCopyEnd(self._handle, None) != 1:
            raise self._failure()
        while result := self._pq.PQgetResult(self._handle):
            self._pq.PQclear(self._checked(result, _SUCCESS))

    def _execute(self, statement: bytes | str, expected: set[int]) -> int:
        if isinstance(statement, str):
            statement = statement.encode()
        result = self._pq.PQexecParams(self._handle, statement, 0, None, None, None, None, 0)
        return self._checked(result, expected)

    def _checked(self, result: int, expected: set[int]) -> int:
        if self._pq.PQresultStatus(result) in expected:
            return result
        state, message, context = (
            (self._pq.PQresultErrorField(result, ord(field)) or b"").decode("utf-8", "replace")
            for field in "CMW"
        )
        self._pq.PQclear(result)
        raise ServerError(message, state, in_function=bool(context)) if state else self._failure()

    def _failure(self) -> ServerError:
        message = self._pq.PQerrorMessage(self._handle).decode("utf-8", "replace")
        return ServerError(message or "it doesn't belong in a dump")
