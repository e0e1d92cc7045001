"""The program that talks to MongoDB, outside the service and as the app's user.

It reads an archive from its standard input, and writes a dump or a layout to its standard output.
"""

from __future__ import annotations

import sys
import time
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress

# The driver warns of its own imports, and of options in a URL that are meant for Node's driver.
warnings.simplefilter("ignore")

# ruff: noqa: E402
import msgspec
from pymongo import MongoClient
from pymongo.errors import OperationFailure, PyMongoError

from ood.databases.dumps.decompression import decompressed_stdin
from ood.databases.logins import url_of
from ood.databases.mongodb import loader
from ood.databases.mongodb.archive import ArchiveReader
from ood.databases.mongodb.core import (
    ADMIN,
    REPLICA_SET,
    Action,
    MongodbError,
    MongodbJob,
    MongodbResult,
)
from ood.databases.mongodb.reader import Client, DatabaseReader
from ood.model.logins import Login
from ood.system.programs.protocol import HelperProgramError

CONNECT_MS = 30_000
ANSWER_MS = 3_600_000
"""Timeout for one command, which may build an index."""
ELECTION_SECONDS_MAX = 120
POLL_SECONDS = 0.05
INDEX_ROOM_MB = 50
"""Free disk space below which a load builds no index; the default would refuse small ones, too."""
ROLES = [{"role": role, "db": ADMIN} for role in ("readWriteAnyDatabase", "dbAdminAnyDatabase")]
"""The server is the app's alone, and its code may name any database."""


def main(request: tuple[Action, MongodbJob]) -> MongodbResult:
    """Connect to MongoDB and perform one action, such as counting documents or a load."""
    action, job = request
    with _reporting_errors():
        if action == "setup":
            _set_up(job)
            return MongodbResult()
        if action == "logins":
            return MongodbResult(numbers=_logins(job))
        with _open_content(job) as content:
            return _answer(action, content)


def write_dump(request: MongodbJob) -> None:
    """Write a MongoDB archive of an app's data to standard output."""
    with _reporting_errors(), _open_content(request) as content:
        content.dump(sys.stdout.buffer)


def write_layout(request: MongodbJob) -> None:
    """Print a fingerprint of each collection, to detect changes during a dump."""
    with _reporting_errors(), _open_content(request) as content:
        sys.stdout.buffer.writelines(f"{line}\n".encode() for line in content.layout())


@contextmanager
def _reporting_errors() -> Iterator[None]:
    try:
        yield
        sys.stdout.buffer.flush()
    except MongodbError as error:
        lines = error.args
    except OperationFailure as error:
        lines = (f"MongoDB: {loader.message_of(error)}",)
    except (PyMongoError, ValueError, OSError) as error:
        lines = (f"MongoDB: {str(error).partition(' (configured timeouts')[0]}",)
    else:
        return
    message, *hints = (" ".join(line.split()) for line in lines)
    raise HelperProgramError(message, "; ".join(hints))


@contextmanager
def _open_content(job: MongodbJob) -> Iterator[DatabaseReader]:
    with _connect(job.login) as client:
        content = DatabaseReader(client, job)
        if not job.login.external:
            _wait_for_primary(client)
        yield content


def _answer(action: Action, content: DatabaseReader) -> MongodbResult:
    if action == "load":
        return loader.ArchiveLoader(content, ArchiveReader(decompressed_stdin(MongodbError))).load()
    if action == "counts":
        return MongodbResult(numbers=content.counts())
    if action == "size":
        return MongodbResult(numbers=content.sizes())
    if action == "compare":
        loader.ArchiveLoader(content, ArchiveReader(decompressed_stdin(MongodbError))).compare()
    elif action == "probe":
        loader.check_load_privileges(content)
    elif action == "empty":
        loader.drop_collections(content)
    else:  # unlike a ping, this needs a login
        content.client[content.job.login.database].list_collection_names()
    return MongodbResult()


def _connect(login: Login) -> Client:
    return MongoClient(
        url_of("mongodb", login),
        connectTimeoutMS=CONNECT_MS,
        serverSelectionTimeoutMS=CONNECT_MS,
        socketTimeoutMS=ANSWER_MS,
        readPreference="primary",
        datetime_conversion="DATETIME_MS",
        uuidRepresentation="unspecified",
    )


def _connect_as_member(job: MongodbJob) -> Client:
    options = "authSource=local&directConnection=true"
    return _connect(
        msgspec.structs.replace(job.login, user="__system", password=job.key, options=options)
    )


def _logins(job: MongodbJob) -> dict[str, int]:
    """Return the number of successful logins since the server's start, by mechanism."""
    with _connect_as_member(job) as client:
        found = client.admin.command("serverStatus")["security"]["authentication"]["mechanisms"]
    return {name: int(counters["authenticate"]["successful"]) for name, counters in found.items()}


def _wait_for_primary(client: Client) -> None:
    for _ in range(int(ELECTION_SECONDS_MAX / POLL_SECONDS)):
        if client.admin.command("isMaster")["ismaster"]:
            return
        time.sleep(POLL_SECONDS)  # noqa: TID251 - this program has no reactor
    raise MongodbError("MongoDB is running, but doesn't accept writes")


def _set_up(job: MongodbJob) -> None:
    """Make a server the only member of its replica set, and give the app's user its password."""
    login = job.login
    with _connect_as_member(job) as client:
        if client.admin.command("isMaster").get("isreplicaset"):
            members = [{"_id": 0, "host": f"{login.host}:{login.port}"}]
            with suppress(OperationFailure):  # it is still reading the configuration that it has
                client.admin.command("replSetInitiate", {"_id": REPLICA_SET, "members": members})
        with suppress(OperationFailure):  # before 7.1, there is no such limit
            client.admin.command("setParameter", indexBuildMinAvailableDiskSpaceMB=INDEX_ROOM_MB)
        _wait_for_primary(client)
        # A URL that an app builds from the parts leads to the user in its database.
        for database in (client[ADMIN], client[login.database]):
            exists = database.command("usersInfo", login.user)["users"]
            verb = "updateUser" if exists else "createUser"
            user = {verb: login.user, "pwd": login.password, "roles": ROLES}
            database.command({**user, **loader.DURABLY})
