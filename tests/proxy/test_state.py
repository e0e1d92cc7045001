"""Incremental updates of edge state."""

from __future__ import annotations

from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Settings
from ood.model.monitoring.health import HealthState
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import ListeningPort, ProxyState, Update, WorkerState, diff_states

NAMES = st.sampled_from(("shop", "blog", "docs", "api"))
NUMBERS = st.integers(1, 5)
SITES = st.builds(App, port=NUMBERS, default=st.booleans())
STATES = st.builds(
    ProxyState,
    settings=st.builds(Settings, http_port=NUMBERS),
    sites=st.dictionaries(NAMES, SITES),
    names=st.dictionaries(NAMES, st.sampled_from(("", "a1"))),
    signer=NUMBERS,
    health=st.dictionaries(st.tuples(NAMES, NAMES), st.builds(HealthState, lost=NUMBERS)),
    workers=st.dictionaries(NUMBERS, st.builds(WorkerState, NAMES, NUMBERS, st.booleans())),
    loads=st.dictionaries(NUMBERS, NUMBERS),
    peers=st.dictionaries(NUMBERS, st.none()),
    ports=st.dictionaries(NUMBERS, st.builds(ListeningPort, NUMBERS)),
)


def sent(update: Update) -> Any:
    return m.TO_PROXY.decode(msgspec.msgpack.encode(update))


class UpdateTests(SynchronousTestCase):
    @given(st.lists(STATES, min_size=1, max_size=4))
    def test_successive_differences_reproduce_each_state(self, states: list[ProxyState]) -> None:
        known, before = ProxyState(), ProxyState()
        for state in states:
            known.apply(sent(diff_states(before, state)))
            self.assertEqual(known, state)
            self.assertEqual([*known.sites], [*state.sites])
            before = state

    def test_only_what_has_changed(self) -> None:
        """Adding, changing or removing a site doesn't resend the others."""
        sites = {"shop": App(port=1), "blog": App(port=2), "docs": App(port=3)}
        old = ProxyState(settings=Settings(), sites=sites, loads={1: 1})
        changed = {**sites, "blog": App(port=4), "api": App(port=5)}
        update = diff_states(old, msgspec.structs.replace(old, sites=changed))
        self.assertEqual([*update.changed.sites], ["blog", "api"])
        self.assertEqual((update.sections(), update.removed), ({"sites"}, {}))
        gone = diff_states(old, msgspec.structs.replace(old, sites={"docs": sites["docs"]}))
        self.assertEqual((gone.changed.sites, gone.removed), ({}, {"sites": ("shop", "blog")}))
