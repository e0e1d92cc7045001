"""Gives the member that watches a release the other members' statistics."""

from __future__ import annotations

from contextlib import suppress

import msgspec

from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.diagnostics.releases.traffic import TrafficQuery, TrafficReply
from ood.errors import OodError
from ood.model.cluster.members import runs_on

TOPIC = "release-traffic"


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Answer other members' queries, and send them this one's."""
    members = cluster.members

    async def answer(request: WebRequest) -> object:
        return deps.release_traffic.here(msgspec.convert(json_body(request), TrafficQuery))

    async def ask_peers(query: TrafficQuery) -> dict[str, TrafficReply | None]:
        app, body = deps.store.document.apps.get(query.app), msgspec.to_builtins(query)
        replies: dict[str, TrafficReply | None] = {
            name: None
            for name, machine in members.machines.items()
            if name != members.me and app is not None and runs_on(app, machine)
        }
        for name in sorted(members.answering - {members.me}):
            with suppress(OodError, msgspec.ValidationError):  # it is away, or another version
                reply = await members.ask(name, "POST", f"/cluster/{TOPIC}/query", body)
                replies[name] = msgspec.convert(reply, TrafficReply)
        return replies

    deps.release_traffic.ask_peers = ask_peers
    cluster.routes.mount(TOPIC, Router([(Route("POST", "/query"), answer)]))
