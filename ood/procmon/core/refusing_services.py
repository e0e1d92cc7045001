"""Advice for an app whose database is running, but answers with errors."""

from __future__ import annotations

from shlex import quote

from ood.errors import Hint, Remedy
from ood.model.data.engines import PORTS, REDIS, TITLES
from ood.model.data.env_references import LOCAL_HOSTS
from ood.procmon.core.advice import Advise, AppFacts


def _address(facts: AppFacts, engine: str) -> tuple[str, int]:
    """Return host and port of the server that an app's variables name; no host if they don't."""
    engines = {engine} if engine == REDIS else {engine, ""}
    for found in facts.other_databases:
        if found.engine in engines:
            return found.host or "localhost", found.port or PORTS[engine]
    return "", PORTS[engine]


def _name(facts: AppFacts, engine: str) -> str:
    host, port = _address(facts, engine)
    return f"{TITLES[engine]} at {host}:{port}" if host else f"the app's {TITLES[engine]}"


def repair_advisor(engine: str) -> Advise:
    """Return an advice function that names the server which refuses work."""
    return lambda facts, _: f"correct what the error says on {_name(facts, engine)}"


def advise_on_full_redis(facts: AppFacts, _: str) -> Hint:
    """Suggest a higher limit; evicting keys instead could lose sessions and jobs."""
    (host, port), text = _address(facts, REDIS), f"give {_name(facts, REDIS)} more memory"
    if host not in LOCAL_HOSTS or (not host and REDIS in facts.database_ports):
        return f"{text} (maxmemory)"
    quoted = quote(str(port))
    return Remedy(
        f"{text}, with a SIZE such as 1gb",
        f"redis-cli -p {quoted} config set maxmemory SIZE && redis-cli -p {quoted} config rewrite",
    )
