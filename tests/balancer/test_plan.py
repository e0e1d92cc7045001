"""Plans converge, drop no connections, and leave foreign services alone."""

from __future__ import annotations

from collections.abc import Iterable

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.core.plan import (
    AddServer,
    AddService,
    EditServer,
    EditService,
    RemoveServer,
    RemoveService,
    Step,
    make_plan,
)
from ood.balancer.core.state import (
    Actual,
    ActualServer,
    ActualService,
    Counts,
    DesiredService,
    ServerKey,
    ServerSettings,
    VirtualKey,
    VirtualSettings,
    desired_state,
)
from ood.model.schema.services import read_services

TCP = VirtualKey(4, 6, bytes([10, 0, 0, 1]), 80)
UDP = VirtualKey(4, 17, bytes([10, 0, 0, 1]), 53)
RR, WLC = VirtualSettings("rr"), VirtualSettings("wlc")
ONE, TWO, THREE = (ServerKey(bytes([10, 0, 1, n]), 80) for n in (1, 2, 3))
PLAIN, HEAVY, QUIET = (ServerSettings(0, weight) for weight in (1, 9, 0))
BUSY = Counts(active=3)

keys = st.sampled_from((TCP, UDP))
servers = st.sampled_from((ONE, TWO, THREE))
settings = st.builds(ServerSettings, st.just(0), st.integers(0, 2))
desired_states = st.dictionaries(
    keys,
    st.builds(
        DesiredService,
        st.sampled_from((RR, WLC)),
        st.dictionaries(servers, settings),
        st.sampled_from((0, 30)),
        st.frozensets(servers, max_size=1),
    ),
)
actual_states = st.dictionaries(
    keys,
    st.builds(
        ActualService,
        st.sampled_from((RR, WLC)),
        st.dictionaries(
            servers,
            st.builds(ActualServer, settings, st.builds(Counts, st.integers(0, 1))),
        ),
    ),
)


def wanted(*present, drain=30, dead=()):
    return DesiredService(RR, dict(present), drain, frozenset(dead))


def standing(*present, counts=BUSY):
    return ActualService(RR, {key: ActualServer(value, counts) for key, value in present})


def plan(desired, actual, owned=None, draining=None, now=100.0):
    return make_plan(desired, actual, owned or {}, draining or {}, now)


def apply_steps(actual: Actual, steps: Iterable[Step]) -> Actual:
    """Return an engine's state after ``steps``."""
    after = {key: (service.settings, dict(service.servers)) for key, service in actual.items()}
    for step in steps:
        _apply(after, step)
    return {key: ActualService(settings, servers) for key, (settings, servers) in after.items()}


def _apply(
    state: dict[VirtualKey, tuple[VirtualSettings, dict[ServerKey, ActualServer]]], step: Step
) -> None:
    match step:
        case AddService(key, settings):
            assert key not in state, f"{key} is there already"
            state[key] = (settings, {})
        case EditService(key, settings):
            state[key] = (settings, state[key][1])
        case RemoveService(key):
            del state[key]
        case AddServer(key, server, settings):
            assert server not in state[key][1], f"{server} is there already"
            state[key][1][server] = ActualServer(settings)
        case EditServer(key, server, settings):
            state[key][1][server] = state[key][1][server]._replace(settings=settings)
        case RemoveServer(key, server):
            del state[key][1][server]


class OrderTests(SynchronousTestCase):
    def test_a_new_service(self):
        """A new service is added first, then its servers in order."""
        made = plan({TCP: wanted((ONE, PLAIN), (TWO, HEAVY))}, {})
        self.assertEqual(
            made.steps,
            (AddService(TCP, RR), AddServer(TCP, ONE, PLAIN), AddServer(TCP, TWO, HEAVY)),
        )

    def test_joining_comes_before_leaving(self):
        """Servers are added and edited before any is quiesced, so one is always available."""
        desired = {TCP: wanted((TWO, HEAVY), (THREE, PLAIN))._replace(settings=WLC)}
        made = plan(desired, {TCP: standing((ONE, PLAIN), (TWO, PLAIN))})
        self.assertEqual(
            made.steps,
            (
                AddServer(TCP, THREE, PLAIN),
                EditServer(TCP, TWO, HEAVY),
                EditService(TCP, WLC),
                EditServer(TCP, ONE, QUIET),
            ),
        )
        self.assertEqual(made.draining, {(TCP, ONE): 130.0})

    def test_nothing_to_do(self):
        """A service already in the desired state needs no steps."""
        made = plan({TCP: wanted((ONE, PLAIN))}, {TCP: standing((ONE, PLAIN))})
        self.assertEqual((made.steps, made.draining), ((), {}))

    def test_others_are_left_alone(self):
        """A service that ood does not own is left unchanged."""
        self.assertEqual(plan({}, {TCP: standing((ONE, PLAIN))}).steps, ())


class DrainTests(SynchronousTestCase):
    draining = {(TCP, ONE): 130.0}

    def leaving(self, now, counts, key=TCP):
        actual = {key: standing((ONE, QUIET), (TWO, PLAIN), counts=counts)}
        desired = {key: wanted((TWO, PLAIN))}
        return plan(desired, actual, draining={(key, ONE): 130.0}, now=now)

    def test_it_waits_for_connections(self):
        """A quiesced server stays while it has active connections, until its drain deadline."""
        waiting = self.leaving(110.0, BUSY)
        self.assertEqual((waiting.steps, waiting.draining), ((), {(TCP, ONE): 130.0}))
        self.assertEqual(self.leaving(130.0, BUSY).steps, (RemoveServer(TCP, ONE),))

    def test_it_goes_when_nothing_is_alive(self):
        """Draining waits for UDP flows but not for closed TCP connections."""
        over = Counts(inactive=5)
        self.assertEqual(self.leaving(110.0, over).steps, (RemoveServer(TCP, ONE),))
        self.assertEqual(self.leaving(110.0, over, UDP).steps, ())
        self.assertEqual(self.leaving(110.0, Counts(), UDP).steps, (RemoveServer(UDP, ONE),))

    def test_idle_server_is_quiesced_first(self):
        """Even an idle server is quiesced first, since a connection may be in flight."""
        actual = {TCP: standing((ONE, PLAIN), counts=Counts())}
        self.assertEqual(plan({TCP: wanted()}, actual).steps, (EditServer(TCP, ONE, QUIET),))

    def test_draining_server_with_raised_weight_is_quiesced_again(self):
        """A draining server whose weight was raised externally is quiesced again, not removed."""
        actual = {TCP: standing((ONE, HEAVY), counts=Counts())}
        made = plan({TCP: wanted()}, actual, draining=self.draining, now=140.0)
        self.assertEqual(made.steps, (EditServer(TCP, ONE, QUIET),))

    def test_server_is_removed_at_once_if_dead_or_without_drain_time(self):
        """A server is removed immediately if it is dead or the drain time is 0."""
        actual = {TCP: standing((ONE, PLAIN))}
        for desired in (wanted(drain=0), wanted(dead=[ONE])):
            self.assertEqual(plan({TCP: desired}, actual).steps, (RemoveServer(TCP, ONE),))

    def test_a_service_that_leaves(self):
        """A removed service drains its servers and is deleted along with the last one."""
        actual = {TCP: standing((ONE, PLAIN))}
        first = plan({}, actual, owned={TCP: 30})
        self.assertEqual(first.steps, (EditServer(TCP, ONE, QUIET),))
        quiet = {TCP: standing((ONE, QUIET), counts=Counts())}
        second = plan({}, quiet, {TCP: 30}, first.draining)
        self.assertEqual(second.steps, (RemoveServer(TCP, ONE), RemoveService(TCP)))

    def test_draining_server_configured_again_gets_its_weight_back(self):
        actual = {TCP: standing((ONE, QUIET))}
        made = plan({TCP: wanted((ONE, PLAIN))}, actual, draining=self.draining)
        self.assertEqual(made.steps, (EditServer(TCP, ONE, PLAIN),))
        self.assertEqual(made.draining, {})


class ArrivalTests(SynchronousTestCase):
    @given(desired_states, actual_states)
    def test_repeated_planning_converges_from_any_state(self, desired, actual):
        """Repeated planning converges from any state to the desired one as time passes."""
        owned = dict.fromkeys(actual, 30)
        draining, now = {}, 0.0
        for _ in range(3):
            made = make_plan(desired, actual, owned, draining, now)
            actual = apply_steps(actual, made.steps)
            draining, now = made.draining, now + 31
        self.assertEqual(make_plan(desired, actual, owned, {}, now).steps, ())
        self.assertEqual(set(actual), set(desired))
        for key, service in desired.items():
            found = {server: value.settings for server, value in actual[key].servers.items()}
            self.assertEqual((actual[key].settings, found), (service.settings, service.servers))

    @given(desired_states, actual_states)
    def test_no_live_server_is_removed_early(self, desired, actual):
        """A server is removed without draining only if it is dead or the drain time is 0."""
        for step in make_plan(desired, actual, dict.fromkeys(actual, 30), {}, 0.0).steps:
            if isinstance(step, RemoveServer):
                service = desired[step.service]
                self.assertTrue(service.drain == 0 or step.server in service.dead)


class DesiredTests(SynchronousTestCase):
    def test_dead_server_is_removed_or_quiesced(self):
        """A dead server is removed, or gets weight 0 if the check says to quiesce it."""
        server = {"host": "10.0.1.1", "port": 80, "forwarder": "m"}
        for action, present in (("remove", {}), ("quiesce", {ONE: QUIET})):
            check = {"type": "tcp", "on_failure": action}
            (service,) = services = read_services(
                [{"host": "10.0.0.1", "port": 80, "servers": [server], "check": check}]
            )
            down = frozenset({(service.id, service.servers[0].id)})
            found = desired_state(services, down)[TCP]
            self.assertEqual(found.servers, present)
            self.assertEqual(found.dead, frozenset() if present else frozenset({ONE}))
