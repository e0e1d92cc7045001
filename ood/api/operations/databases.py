"""Operations for databases."""

from __future__ import annotations

import os

from ood.api.jsonschema import text
from ood.api.operation import Handlers, Role, available, operation
from ood.api.problems import WebRequest
from ood.api.requests import FLAG, Body, Parameter, read_query, typed
from ood.interfaces import IController
from ood.interfaces.data import IDatabaseAdmin

DUMPS_QUERY = (
    Parameter("dumps", FLAG, "The program that writes a dump to its standard output.", False),
)

_NO_TEXT = "is not a string"
NEW_DATABASE = Body(
    "NewDatabase",
    {
        "engine": typed(text("The engine, such as postgres."), "", _NO_TEXT),
        "url": typed(text("URL of an existing database, with its password."), "", _NO_TEXT),
    },
)

_NO_PATH = "is missing or relative"
_PATH = text("A file on the server.", pattern="^/")
DUMP = Body(
    "Dump", {"path": typed(_PATH, "an absolute path", _NO_PATH, os.path.isabs)}, ("path",), _NO_PATH
)


class DatabaseHandlers(Handlers):
    def __init__(self, controller: IController, admin: IDatabaseAdmin | None) -> None:
        super().__init__()
        self._controller = controller
        self._given = admin

    @property
    def _admin(self) -> IDatabaseAdmin:
        return available(self._given, "keeps no databases")

    def _of(self, app: str) -> IDatabaseAdmin:
        """Return the database admin, provided that the app exists or has left a database behind."""
        if self._given is None or all(one.app != app for one in self._given.databases()):
            self._controller.status(app)  # raises if there is no such app
        return self._admin

    @operation("GET /databases", "DatabaseList", role=Role.VIEWER)
    async def list_databases(self, _request: WebRequest) -> object:
        """The databases of all sites, without passwords."""
        return {"databases": self._admin.databases()}

    @operation(
        "POST /apps/{app}/databases", "Database", status=201, body=NEW_DATABASE, errors=(409, 502)
    )
    async def add_database(self, request: WebRequest, app: str) -> object:
        """Give an app a new or an existing database, and variables with the login."""
        admin, body = self._of(app), NEW_DATABASE.read(request)
        return await admin.add(app, body.get("engine"), body.get("url"))

    @operation("DELETE /apps/{app}/databases/{engine}", status=204, errors=(409, 502))
    async def remove_database(self, _request: WebRequest, app: str, engine: str) -> None:
        """Delete an app's database with all its data; an external one is only removed from
        the app.
        """
        await self._of(app).remove(app, engine)

    @operation(
        "GET /apps/{app}/databases/{engine}/program",
        "ClientProgram",
        query=DUMPS_QUERY,
        errors=(409,),
    )
    async def get_database_program(self, request: WebRequest, app: str, engine: str) -> object:
        """The command of a database's interactive client, and its secret."""
        return self._of(app).program(app, engine, **read_query(request, DUMPS_QUERY))

    @operation("POST /apps/{app}/databases/{engine}/load", status=204, body=DUMP, errors=(409, 502))
    async def load_database(self, request: WebRequest, app: str, engine: str) -> None:
        """Replace the contents of a database with a dump; a failure changes nothing."""
        await self._of(app).load(app, engine, DUMP.read(request)["path"])
