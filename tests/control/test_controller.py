"""The controller's commands, with a real store and an in-memory monitor."""

import json
import os
import shutil
from pathlib import Path

import msgspec
from twisted.internet.defer import CancelledError, Deferred, fail, maybeDeferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.control.apps import configuration
from ood.errors import (
    ConflictError,
    InvalidError,
    NotFoundError,
    ReleaseError,
    StoreError,
    WorkerError,
)
from ood.events.bus import EventBus
from ood.interfaces import IApps, IController, IReleases
from ood.model.deployment.release import DeployOrder, release_directory
from ood.model.document import Settings
from ood.model.monitoring.findings import app_fault
from ood.model.services import Service
from ood.model.status import AppCertificate
from ood.model.values.node_versions import NodeChoice
from ood.net import interfaces
from ood.procmon.logs import Logs
from ood.store.config_file import FileStore
from ood.testing.appdata import OLD_USER, MemoryAppData
from ood.testing.monitor import MemoryMonitor
from ood.testing.nodes import MemoryNodeVersions
from ood.testing.releases import MemoryReleases
from tests.support.control import (
    FixedAnalyzer,
    FixedCertificates,
    IdleMonitor,
    IdleProxy,
    make_controller,
)
from tests.support.facts import facts_of
from tests.support.memory_snapshots import MemorySnapshots


class ControllerCase(SynchronousTestCase):
    """A controller over a real store, with everything below it in memory."""

    def setUp(self):
        self.directory = Path(self.mktemp()).absolute()
        self.site = self.directory / "site"
        self.site.mkdir(parents=True)
        (self.site / "server.js").write_text("")
        if os.geteuid() == 0:
            shutil.chown(self.site, "nobody")
        self.patch(configuration, "port_is_free", lambda _: True)  # whatever else runs here
        self.monitor = MemoryMonitor()
        self.store = FileStore(self.directory, maybeDeferred)
        self.releases = MemoryReleases(self.directory / "apps")
        self.nodes = MemoryNodeVersions()
        self.data = MemoryAppData()
        self.logs = Logs(self.directory / "logs", Clock(), maybeDeferred)
        self.store.subscribe(self.converge)
        self.controller = self.make_controller()

    def make_controller(self, **options):
        return make_controller(
            self.directory,
            self.store,
            apps=self.monitor,
            logs=self.logs,
            releases=self.releases,
            nodes=self.nodes,
            data=self.data,
            **options,
        )

    def converge(self, document):
        apps = {name: self.releases.placed(name, app) for name, app in document.apps.items()}
        self.monitor.converge(msgspec.structs.replace(document, apps=apps))

    def init(self, name="example.com", **values):
        plain = {"cwd": str(self.site), "script": "server.js", **values}
        return self.controller.init(name, plain)

    def app(self, name="example.com"):
        return self.store.document.apps[name]


class Verbs(ControllerCase):
    """One test per command."""

    def test_ports_that_can_not_be(self):
        """Port settings that would break the service's next start are refused."""
        http, https = Settings().ports(root=os.geteuid() == 0)
        for changes in (
            {"httpsPort": http}, {"apiPort": http}, {"apiPort": https}, {"httpPort": 2016},
            {"httpPort": 90, "httpsPort": 90},
        ):  # fmt: skip
            error = self.failureResultOf(self.controller.configure(None, changes), InvalidError)
            self.assertIn("an unused port", str(error.value))
        self.successResultOf(
            self.controller.configure(None, {"httpPort": https, "httpsPort": http})
        )

    def test_port_of_a_service(self):
        """ood's ports can't collide with a balancer service's port."""
        service = Service(host="203.0.113.10", port=8500)
        self.store.update(lambda old: msgspec.structs.replace(old, services=(service,)))
        wrong = self.failureResultOf(self.controller.configure(None, {"httpsPort": 8500}))
        self.assertIn("8500 is already used by the service tcp-203_0_113_10-8500", str(wrong.value))
        self.successResultOf(self.controller.configure(None, {"apiPort": 8500}))

    def test_an_upstream_that_is_ood(self):
        """An upstream that is ood itself is refused, on any local address.

        192.0.2.7 is an address reserved for documentation.
        """
        self.patch(interfaces, "machine_addresses", lambda: iter(("192.0.2.7",)))
        port, _ = Settings().ports(root=os.geteuid() == 0)
        for host in ("127.0.0.1", "192.0.2.7"):
            values = {"type": "proxy", "upstreams": [f"http://{host}:{port}"]}
            error = self.failureResultOf(self.controller.init("api", values), InvalidError)
            self.assertIn("is ood's own address", str(error.value))

    def test_reload_applies_edits_and_refuses_conflicting_ports(self):
        """reload applies edits to config.json, and refuses conflicting ports."""
        (self.directory / "config.json").write_text('{"settings": {"accessLog": "json"}}')
        for changed in (True, False):
            taken = self.successResultOf(self.controller.reload())
            self.assertEqual(taken, {"changed": changed, "atNextStart": []})
        self.assertEqual(self.controller.configuration(None)["accessLog"], "json")
        http, _ = Settings().ports(root=os.geteuid() == 0)
        (self.directory / "config.json").write_text(f'{{"settings": {{"httpsPort": {http}}}}}')
        self.failureResultOf(self.controller.reload(), InvalidError)
        (self.directory / "config.json").write_text('{"settings": {"httpPort": 2017}}')
        taken = self.successResultOf(self.controller.reload())
        self.assertEqual(taken["atNextStart"], ["httpPort"])

    def test_existing_conflict_does_not_block_unrelated_changes(self):
        self.successResultOf(self.init())
        http, _ = Settings().ports(root=os.geteuid() == 0)
        change = msgspec.structs.replace(self.app(), port=http)
        store = self.store.update(lambda document: document.with_app("example.com", change))
        self.successResultOf(store)
        self.successResultOf(self.controller.configure("example.com", {"instances": 2}))
        changed = self.controller.configure("example.com", {"port": 2016})
        self.failureResultOf(changed, InvalidError)

    def test_unknown_user_or_group_is_refused_when_set(self):
        """An unknown user or group is refused when set, not when the app starts."""
        error = self.failureResultOf(self.init(user="nobody-has-this"), InvalidError).value
        self.assertIn("there is no user nobody-has-this", str(error))
        self.successResultOf(self.init(user="root", group="0"))
        changed = self.controller.configure("example.com", {"group": "4294967299"})
        self.assertIn("there is no group", str(self.failureResultOf(changed, InvalidError).value))

    def test_addresses_over_https(self):
        """HTTPS URLs are listed first, with a port only if it isn't the default."""
        names = AppCertificate(state="valid", names=("example.com", "*.example.com"))
        self.successResultOf(self.init())
        for port, expected in ((443, "https://example.com"), (8443, "https://example.com:8443")):
            overrides = {"httpsPort": port}
            one = self.make_controller(overrides=overrides, certificates=FixedCertificates(names))
            (status,) = one.status("example.com")
            self.assertEqual(expected, status.urls[0])
            self.assertFalse(any("*" in url for url in status.urls))
        off = self.make_controller(
            overrides={"httpsPort": 0}, certificates=FixedCertificates(names)
        )
        (status,) = off.status("example.com")
        self.assertFalse(any(url.startswith("https") for url in status.urls))

    def test_host_that_only_redirects_is_no_address_over_https(self):
        hosts = ("www.example.com", "example.com")
        redirects = {"www.example.com": "https://example.com"}
        self.successResultOf(self.init(domains=list(hosts), redirects=redirects))
        names = AppCertificate(state="valid", names=hosts)
        controller = self.make_controller(
            overrides={"httpsPort": 443}, certificates=FixedCertificates(names)
        )
        (status,) = controller.status("example.com")
        self.assertEqual(status.urls[0], "https://example.com")

    def test_controller_and_doubles_provide_their_interfaces(self):
        verifyObject(IController, self.controller)
        verifyObject(IApps, self.monitor)
        verifyObject(IReleases, self.releases)

    def test_init_assigns_ports(self):
        """Each app gets the next free port, unless one is named."""
        self.assertEqual(self.successResultOf(self.init())["port"], 3001)
        self.assertEqual(self.successResultOf(self.init("b", port=3002))["port"], 3002)
        self.assertEqual(self.successResultOf(self.init("c"))["port"], 3003)

    def test_unsetting_the_port_assigns_the_next_free_one(self):
        self.successResultOf(self.init())
        changed = self.successResultOf(self.controller.configure("example.com", {"port": None}))
        self.assertEqual(changed["port"], 3002)

    def test_init_reports_all_invalid_values_and_adds_no_app(self):
        """All invalid values are reported at once, and no app is added."""
        error = self.failureResultOf(
            self.init(port="x", instances=0, intances=1, running=True), InvalidError
        ).value
        self.assertEqual([fault.key for fault in error.faults], ["running"])
        error = self.failureResultOf(self.init(port="x", instances=0, intances=1)).value
        self.assertEqual({fault.key for fault in error.faults}, {"port", "instances", "intances"})
        self.assertIn("did you mean instances?", error.message)
        for values in ({"script": "none.js"}, {"cwd": "/no/such/place"}):
            self.failureResultOf(self.init(**values), InvalidError)
        self.assertEqual(self.store.document.apps, {})

    def test_a_script_elsewhere(self):
        """A script may be outside cwd; if missing, the error says it is relative to cwd."""
        (self.directory / "elsewhere.js").write_text("")
        self.successResultOf(self.init(script="../elsewhere.js"))
        error = self.failureResultOf(self.init("b", script="../none.js"), InvalidError).value
        self.assertIn("relative to cwd", str(error))

    def test_second_init_changes_nothing(self):
        """A second init of the same name, port or host changes nothing."""
        self.assertTrue(self.successResultOf(self.init())["changed"])
        self.assertFalse(self.successResultOf(self.init())["changed"])
        self.failureResultOf(self.init(instances=3), ConflictError)
        self.failureResultOf(self.init("b", port=3001), InvalidError)
        self.failureResultOf(self.init("b", domains=["example.com"]), InvalidError)
        self.assertEqual(list(self.store.document.apps), ["example.com"])

    def test_ports_in_force(self):
        """A port set by a command-line option is reserved, whatever the settings say."""
        self.controller = self.make_controller(overrides={"httpPort": 8123})
        error = self.failureResultOf(self.init(port=8123), InvalidError).value
        self.assertIn("settings.httpPort", error.message)
        wanted = {"httpPort": 90, "httpsPort": 90}  # the option may be gone at the next start
        self.failureResultOf(self.controller.configure(None, wanted), InvalidError)

    def test_trouble_from_the_proxy_is_in_every_status(self):
        """Trouble that the proxy reports is in the status that every command returns."""
        told = {"example.com": (app_fault("its port is in use", code="port"),)}
        controller = self.make_controller(proxy=IdleProxy(told))
        self.successResultOf(self.init())
        for status in (
            self.successResultOf(controller.start("example.com")),
            self.successResultOf(controller.restart("example.com")),
            self.successResultOf(controller.scale("example.com", "2")),
            *controller.status(None),
        ):
            self.assertEqual(("its port is in use",), status.trouble)

    def test_start_and_stop(self):
        """start and stop set the desired state and return the live status."""
        self.successResultOf(self.init())
        self.assertEqual(self.successResultOf(self.controller.start("example.com")).state, "online")
        self.assertTrue(self.app().running)
        stopped = self.successResultOf(self.controller.stop("example.com"))
        self.assertEqual((stopped.state, stopped.workers), ("stopped", ()))

    def test_start_of_a_broken_app(self):
        """A failed start reports the reason and leaves the app set to run."""
        self.successResultOf(self.init())
        self.monitor.broken.add("example.com")
        error = self.failureResultOf(self.controller.start("example.com"), WorkerError).value
        self.assertEqual(error.log, ("boom",))
        self.assertTrue(self.app().running)

    def test_starting_a_running_app_retries_its_dead_workers(self):
        """Starting an app that is already set to run retries its dead workers at once."""
        self.successResultOf(self.init())
        self.successResultOf(self.controller.start("example.com"))
        self.assertEqual(self.monitor.retried, [])
        self.successResultOf(self.controller.start("example.com"))
        self.successResultOf(self.controller.stop("example.com"))
        self.assertEqual(self.monitor.retried, ["example.com"])

    def test_every_command_refuses_an_unknown_app(self):
        """Every command refuses an unknown app, and the hint lists the existing ones."""
        self.successResultOf(self.init())
        for verb in ("start", "stop", "restart", "delete"):
            error = self.failureResultOf(
                getattr(self.controller, verb)("nope"), NotFoundError
            ).value
            self.assertIn("example.com", error.hint)
        self.failureResultOf(self.controller.scale("nope", "1"), NotFoundError)
        self.assertRaises(NotFoundError, self.controller.status, "nope")
        self.assertRaises(NotFoundError, self.controller.configuration, "nope")
        self.assertRaises(NotFoundError, self.controller.tail, "nope", 1, None)

    def test_scale_takes_absolute_and_relative_numbers_and_max(self):
        """scale takes absolute and relative numbers and "max", and refuses other values."""
        self.successResultOf(self.init())
        for wanted, instances in (("3", 3), ("+2", 5), ("-4", 1), ("max", "max")):
            self.successResultOf(self.controller.scale("example.com", wanted))
            self.assertEqual(self.app().instances, instances)
        for wanted in ("0", "-600", "x", "", "1.5", "+"):
            self.failureResultOf(self.controller.scale("example.com", wanted), InvalidError)
        self.assertEqual(self.app().instances, "max")

    def test_app_with_a_store_is_not_scaled_up(self):
        self.controller = self.make_controller(monitor=IdleMonitor("it writes db.json"))
        self.successResultOf(self.init())
        error = self.failureResultOf(self.controller.scale("example.com", "+1"), ConflictError)
        self.assertIn("stays at one worker: it writes db.json", error.value.message)

    def test_app_that_a_stuck_restore_would_start_again_is_not_reported_as_stopped(self):
        snapshots = MemorySnapshots(self.store)
        self.controller = self.make_controller(snapshots=snapshots)
        self.successResultOf(self.init())
        self.successResultOf(self.controller.start("example.com"))
        snapshots.resumed = lambda _: fail(ConflictError("the app is paused"))
        self.successResultOf(self.controller.stop("example.com"))  # it was still running
        self.failureResultOf(self.controller.stop("example.com"), ConflictError)

    def test_scaling_warns_if_overlap_is_off(self):
        self.successResultOf(self.init())
        self.successResultOf(self.controller.configure("example.com", {"overlap": "false"}))
        self.assertIn("overlap is false", self.warnings())

    def use_analysis(self):
        self.controller = self.make_controller(analyzer=FixedAnalyzer(facts_of))

    def warnings(self, *packages):
        """Return the warnings for the second worker of an app with ``packages``."""
        self.use_analysis()
        dependencies = dict.fromkeys(packages, "*")
        (self.site / "package.json").write_text(json.dumps({"dependencies": dependencies}))
        self.successResultOf(self.controller.scale("example.com", "1"))
        status = self.successResultOf(self.controller.scale("example.com", "0-2"))
        return " ".join(advice.text for advice in status.advice if not advice.key)

    def test_scaling_warns_of_timers_that_would_run_twice(self):
        self.successResultOf(self.init())
        for package in ("node-cron", "cron", "node-schedule", "croner"):
            self.assertRegex(self.warnings(package), f"of {package}, .*ood scale example.com 1$")
        self.assertEqual(self.warnings("cron-parser"), "")

    def test_scaling_warns_of_rooms_unless_socketio_has_an_adapter(self):
        self.successResultOf(self.init())
        self.assertIn("rooms", self.warnings("socket.io"))
        self.assertIn("rooms", self.warnings("socket.io", "@socket.io/cluster-adapter"))
        self.assertEqual(self.warnings("socket.io", "@socket.io/redis-adapter"), "")

    def test_scaling_warns_of_a_nextjs_whose_workers_cannot_share_invalidations(self):
        self.successResultOf(self.init())
        manifest = self.site / "node_modules/next/package.json"
        manifest.parent.mkdir(parents=True)
        manifest.write_text('{"version": "14.2.0"}')
        self.assertEqual(self.warnings("next"), "")
        manifest.write_text('{"version": "12.3.4"}')
        self.assertIn("Next.js 12 revalidates pages in one worker", self.warnings("next"))

    def test_sticky_sessions_are_advised_once_with_the_second_worker(self):
        """Sticky sessions are advised once, when the second worker is added."""
        (self.site / "package.json").write_text('{"dependencies": {"sockjs": "0"}}')
        self.use_analysis()
        self.successResultOf(self.init())
        for wanted, keys in (("2", ["sticky"]), ("3", []), ("1", [])):
            status = self.successResultOf(self.controller.scale("example.com", wanted))
            self.assertEqual([one.key for one in status.advice], keys)
        self.successResultOf(self.controller.configure("example.com", {"sticky": "cookie"}))
        self.assertEqual(self.successResultOf(self.controller.scale("example.com", "2")).advice, ())

    def test_files_follow_the_user(self):
        """The app's files go to the new user, and back if the new workers fail to start."""
        self.successResultOf(self.init())
        self.successResultOf(self.controller.start("example.com"))
        self.successResultOf(self.controller.configure("example.com", {"user": "root"}))
        self.assertEqual(self.data.owners["example.com"], "root")

        self.data.owners["example.com"] = "ann"
        self.monitor.broken.add("example.com")
        self.failureResultOf(self.controller.restart("example.com"), WorkerError)
        self.assertEqual(self.data.owners["example.com"], str(OLD_USER))
        self.monitor.broken.clear()
        self.successResultOf(self.controller.restart("example.com"))
        self.assertEqual(self.data.owners["example.com"], "root")

    def test_restart_rolls_a_running_app_and_starts_a_stopped_one(self):
        self.successResultOf(self.init())
        self.successResultOf(self.controller.restart("example.com"))
        self.assertEqual((self.app().running, self.monitor.restarted), (True, []))
        self.successResultOf(self.controller.restart("example.com"))
        self.assertEqual(self.monitor.restarted, ["example.com"])

    def test_deleting_an_app_leaves_its_directory(self):
        """A deleted app is gone from the document; its directory stays."""
        self.successResultOf(self.init())
        self.successResultOf(self.controller.start("example.com"))
        self.successResultOf(self.controller.delete("example.com"))
        self.assertEqual((self.store.document.apps, self.site.exists()), ({}, True))

    def test_delete_while_stopping(self):
        """An app's files and user stay until the workers of an earlier stop have ended."""
        self.successResultOf(self.init())
        ended = Deferred()
        self.patch(self.monitor, "settled", lambda _name: ended)
        deleted = self.controller.delete("example.com", purge=True)
        self.assertNoResult(deleted)
        ended.callback(None)
        self.successResultOf(deleted)

    def test_delete_what_others_need(self):
        """An app that another routes to can't be deleted, and the error names the other."""
        self.successResultOf(self.init())
        self.successResultOf(self.init("shop"))
        changes = {"routes": {"/api": "example.com"}}
        self.successResultOf(self.controller.configure("shop", changes))
        deleted = self.controller.delete("example.com")
        error = self.failureResultOf(deleted, ConflictError).value
        self.assertEqual(error.message, "shop routes /api to example.com")
        self.assertIn("ood config -a shop --unset routes./api", error.hint)
        self.assertIn("example.com", self.store.document.apps)
        self.successResultOf(self.controller.configure("shop", {"routes": {}}))
        self.successResultOf(self.controller.delete("example.com"))

    def test_one_invalid_key_rejects_the_whole_change(self):
        """Keys can be set and reset; one invalid key rejects the whole change."""
        self.successResultOf(self.init())
        configure = self.controller.configure
        changes = {"killTimeout": "5s", "env.A": "1"}
        values = self.successResultOf(configure("example.com", changes))
        self.assertEqual((values["killTimeout"], values["env"]), (5000, {"A": "1"}))
        values = self.successResultOf(configure("example.com", {"killTimeout": None}))
        self.assertEqual(values["killTimeout"], 30_000)
        for changes in (
            {"cwd": "relative"}, {"running": True}, {"env.A": "2", "port": 0},
            {"env.OOD_TOKEN": "x"}, {"env": {"A": "2", "NODE_UNIQUE_ID": "1"}},
        ):  # fmt: skip
            self.failureResultOf(configure("example.com", changes), InvalidError)
        self.assertEqual(self.app().env, {"A": "1"})

    def test_global_settings_are_validated_and_changed(self):
        """Global settings can be changed; port collisions and unknown keys are refused."""
        values = self.successResultOf(self.controller.configure(None, {"httpPort": "8081"}))
        self.assertEqual(values["httpPort"], 8081)
        self.failureResultOf(self.controller.configure(None, {"httpsPort": 8081}), InvalidError)
        self.failureResultOf(self.controller.configure(None, {"httpport": 1}), InvalidError)
        self.assertEqual(self.controller.configuration(None)["httpPort"], 8081)


class NodeOfARelease(ControllerCase):
    """The preferred Node has changed since the release was built, e.g. at end of support."""

    NAME = "example.com"

    def setUp(self):
        super().setUp()
        self.successResultOf(self.init())
        self.successResultOf(self.controller.deploy(self.NAME, DeployOrder(), lambda _: None))
        self.nodes.kept.add("22.1.0")
        self.change(node_choice=NodeChoice(version="22.1.0"))
        self.successResultOf(self.controller.start(self.NAME))
        self.nodes.choose = lambda _app: succeed(NodeChoice(version="24.1.0"))

    def change(self, **values):
        app = msgspec.structs.replace(self.app(), **values)
        self.successResultOf(self.store.update(lambda old: old.with_app(self.NAME, app)))

    def after(self, *commands):
        for command in commands:
            self.successResultOf(getattr(self.controller, command)(self.NAME))
        return self.app().node_version()

    def test_release_keeps_its_node(self):
        """The release keeps its Node, for which its native modules were built."""
        self.assertEqual("22.1.0", self.after("restart", "stop", "start"))

    def test_release_moves_to_another_node_if_its_own_was_removed(self):
        self.nodes.kept.clear()
        self.assertEqual("24.1.0", self.after("start"))

    def test_set_by_hand(self):
        self.change(node="24")
        self.assertEqual("24.1.0", self.after("restart"))

    def test_was_not_available(self):
        self.change(node_choice=NodeChoice(version="22.1.0", lacking="24 is not available"))
        self.assertEqual("24.1.0", self.after("restart"))


class Deployments(ControllerCase):
    """Deploying and rolling back releases."""

    NAME = "example.com"

    def setUp(self):
        super().setUp()
        self.successResultOf(self.init())
        self.steps = []

    def start_app(self):
        self.successResultOf(self.controller.start(self.NAME))

    def deploy(self, **order):
        return self.controller.deploy(self.NAME, DeployOrder(**order), self.steps.append)

    def names(self):
        return [one.name for one in self.controller.releases(self.NAME)]

    def test_new_workers_are_tried_before_the_document_changes(self):
        """New workers are tried first; then the document changes and releases are pruned."""
        self.start_app()
        status = self.successResultOf(self.deploy())
        (candidate,) = self.monitor.candidates
        self.assertTrue(candidate.cwd.endswith(f"releases/{self.app().release}"))
        self.assertEqual(self.monitor.document.apps[self.NAME], candidate)
        self.assertEqual((status.release, status.cwd), (self.app().release, candidate.cwd))
        self.assertEqual(self.app().cwd, str(self.site))
        self.assertEqual(self.releases.pruned, [self.app().release])
        self.assertEqual(self.steps[0].step, "copying")
        self.assertIn("starting new workers", [step.step for step in self.steps])

    def test_status_after_a_deployment_includes_the_https_url(self):
        """The status after a deployment or rollback includes the app's HTTPS URL."""
        names = AppCertificate(state="valid", names=(self.NAME,))
        overrides = {"httpsPort": 443}
        self.controller = self.make_controller(
            overrides=overrides, certificates=FixedCertificates(names)
        )
        self.successResultOf(self.deploy())
        status = self.successResultOf(self.deploy())
        self.assertEqual(status.urls[0], f"https://{self.NAME}")
        status = self.successResultOf(self.controller.rollback(self.NAME, None))
        self.assertEqual(status.urls[0], f"https://{self.NAME}")

    def test_deploying_to_a_stopped_app_starts_no_workers(self):
        """Deploying to a stopped app switches the release without starting workers."""
        status = self.successResultOf(self.deploy())
        self.assertEqual((status.state, self.monitor.restarted), ("stopped", []))
        self.assertEqual([one.current for one in self.controller.releases(self.NAME)], [True])

    def test_workers_started_meanwhile_get_the_new_release(self):
        """Workers that start while a deployment waits for its Node get the new release, too."""
        chosen = Deferred()
        choosing = self.patch(self.nodes, "choose", lambda _app: chosen)
        deployed = self.deploy()
        choosing.restore()
        self.start_app()
        chosen.callback(None)
        self.successResultOf(deployed)
        self.assertEqual(self.monitor.candidates, [self.monitor.document.apps[self.NAME]])

    def test_release_that_fails_to_start_changes_nothing(self):
        """A release that fails to start leaves the document and the disk unchanged."""
        self.start_app()
        self.successResultOf(self.deploy())
        before = self.store.document
        second = release_directory(str(self.directory / "apps"), self.NAME, "20260102-030401-0000")
        self.monitor.bad_directories.add(second)
        error = self.failureResultOf(self.deploy(), WorkerError).value
        self.assertEqual(error.log, ("bad release",))
        self.assertEqual(self.store.document, before)
        self.assertEqual(self.names(), [self.app().release])
        self.assertFalse(Path(second).exists())

    def test_release_without_the_script_is_refused_before_any_start(self):
        """A release that lacks the script is refused before any worker starts."""
        self.start_app()
        self.releases.file = "other.js"
        error = self.failureResultOf(self.deploy(), InvalidError).value
        self.assertIn("server.js", error.message)
        self.assertEqual((self.monitor.candidates, self.names()), ([], []))

    def test_build_failure_does_not_block_the_next_deployment(self):
        """A build failure is reported and doesn't block the next deployment."""
        self.releases.failure = ReleaseError("npm failed")
        self.failureResultOf(self.deploy(), ReleaseError)
        self.successResultOf(self.deploy())

    def test_old_release_runs_again_if_the_document_cannot_be_written(self):
        self.start_app()
        before = self.app()
        self.store.update = lambda change: maybeDeferred(_raise, StoreError("disk full"))
        self.failureResultOf(self.deploy(), StoreError)
        self.assertEqual(self.monitor.candidates[1], before)
        self.assertEqual(self.names(), [])

    def test_failure_to_switch_back_is_added_to_the_error(self):
        self.start_app()
        self.monitor.bad_directories.add(str(self.site))
        self.store.update = lambda change: maybeDeferred(_raise, StoreError("disk full"))
        error = self.failureResultOf(self.deploy(), StoreError).value
        self.assertRegex(error.message, "^disk full; .* back to its previous release: .* status 1")

    def test_one_at_a_time(self):
        """During a deployment, the app can't be deployed, rolled back or deleted."""
        self.releases.held = []
        first = self.deploy()
        for other in (
            self.deploy(),
            self.controller.rollback(self.NAME, None),
            self.controller.delete(self.NAME),
        ):
            error = self.failureResultOf(other, ConflictError).value
            self.assertIn("cancel it where it was started", error.hint)
        self.releases.held.pop().callback(None)
        self.successResultOf(first)
        self.releases.held = None
        self.successResultOf(self.deploy())

    def test_cancel_while_it_is_made(self):
        """Cancelling during the build changes nothing, and lets another deployment proceed."""
        self.start_app()
        before = self.store.document
        self.releases.held = []
        first = self.deploy()
        first.cancel()
        self.failureResultOf(first, CancelledError)
        self.assertEqual(self.store.document, before)
        self.assertEqual((self.monitor.restarted, self.names()), ([], []))
        self.releases.held = None
        self.successResultOf(self.deploy())

    def test_cancel_while_it_is_started(self):
        """Once the new workers are starting, cancelling doesn't stop the deployment."""
        self.start_app()
        rolled = Deferred()
        self.monitor.restart = lambda app, candidate=None: rolled
        first = self.deploy()
        first.cancel()
        self.assertNoResult(first)
        rolled.callback(None)
        self.successResultOf(first)
        self.assertIsNotNone(self.app().release)

    def test_rollback_goes_to_the_previous_or_a_named_release(self):
        """Rollback goes to the previous release, a named one, or the app's own directory."""
        self.start_app()
        for _ in range(3):
            self.successResultOf(self.deploy())
        third, second, first = self.names()
        for wanted, release in ((None, second), (None, first), (third, third), ("cwd", None)):
            status = self.successResultOf(self.controller.rollback(self.NAME, wanted))
            self.assertEqual((self.app().release, status.release), (release, release or ""))
        self.assertEqual(self.monitor.candidates[-1].cwd, str(self.site))

    def test_rollback_restores_the_script_of_its_release(self):
        """A release can change the script, and a rollback restores that release's script."""
        self.start_app()
        self.successResultOf(self.deploy())
        self.releases.file = "main.js"
        self.successResultOf(self.deploy(script="main.js"))
        self.assertEqual(self.app().script, "main.js")
        self.assertEqual(self.monitor.candidates[-1].script, "main.js")
        self.successResultOf(self.controller.rollback(self.NAME, None))
        self.assertEqual(self.app().script, "server.js")
        self.successResultOf(self.controller.rollback(self.NAME, self.names()[0]))
        self.assertEqual(self.app().script, "main.js")

    def test_script_moved_in_vain(self):
        """If a release with another script fails, the app keeps its script."""
        self.start_app()
        self.releases.file = "main.js"
        first = release_directory(str(self.directory / "apps"), self.NAME, "20260102-030400-0000")
        self.monitor.bad_directories.add(first)
        self.failureResultOf(self.deploy(script="main.js"), WorkerError)
        error = self.failureResultOf(self.deploy(script="nothing.js"), InvalidError).value
        self.assertIn("deploy with --script FILE", str(error))
        self.failureResultOf(self.deploy(script="a\nb"), InvalidError)
        self.assertEqual((self.app().script, self.app().release), ("server.js", None))

    def test_rollback_to_a_missing_or_current_release_is_refused(self):
        """Rollback is refused without a previous release, or to an unknown or current one."""
        self.failureResultOf(self.controller.rollback(self.NAME, None), ReleaseError)
        self.failureResultOf(self.controller.rollback(self.NAME, "cwd"), ConflictError)
        self.successResultOf(self.deploy())
        (only,) = self.names()
        error = self.failureResultOf(self.controller.rollback(self.NAME, None), ReleaseError).value
        self.assertIn("cwd", error.hint)
        for wanted, kind in (("../../etc", NotFoundError), (only, ConflictError)):
            error = self.failureResultOf(self.controller.rollback(self.NAME, wanted), kind).value
            self.assertIn(only, error.hint)

    def test_release_is_no_setting(self):
        """``ood config`` refuses to set the release and names the commands that do."""
        for values in ({"release": "20260102-030405-0000"}, {"release": None}):
            error = self.failureResultOf(self.controller.configure(self.NAME, values)).value
            self.assertIn("ood deploy and ood rollback", error.message)

    def test_each_deployment_and_rollback_publishes_one_event(self):
        """Each deployment and rollback publishes one event with its outcome."""
        events, told = EventBus(), []
        events.subscribe(told.append)
        self.controller = self.make_controller(events=events)
        self.successResultOf(self.deploy())
        self.releases.failure = ReleaseError("no SENTRY_RELEASE")
        self.failureResultOf(self.deploy(), ReleaseError)
        self.successResultOf(self.controller.rollback(self.NAME, "cwd"))
        self.failureResultOf(self.controller.rollback(self.NAME, "cwd"), ConflictError)
        self.releases.held = []
        cancelled = self.deploy()
        cancelled.cancel()
        self.failureResultOf(cancelled, CancelledError)
        (release,) = self.names()
        self.assertEqual(
            [(one.data["action"], one.data["outcome"], one.data["release"]) for one in told],
            [
                ("deploy", "succeeded", release),
                ("deploy", "failed", release),
                ("rollback", "succeeded", "cwd"),
                ("deploy", "cancelled", "cwd"),
            ],
        )
        self.assertEqual({one.kind for one in told}, {"deploy"})
        failed = f"the deployment of {self.NAME} failed; {release} stays in use: no SENTRY_RELEASE"
        self.assertEqual(told[1].text, failed)

    def test_restart_is_told(self):
        """A deployment reports the progress of its own app's restart, not other apps'."""
        events, restart = EventBus(), self.monitor.restart

        def told(name, candidate):
            for app, doing in (("other", "no"), (name, ""), (name, "watching worker 0 for 3 s")):
                events.publish("restart", "", app, doing=doing)
            return restart(name, candidate)

        self.monitor.restart = told
        self.controller = self.make_controller(events=events)
        self.start_app()
        self.successResultOf(self.deploy())
        told("example.com", None)
        lines = [s.line for s in self.steps if s.step == "starting new workers" and not s.note]
        self.assertEqual(lines, ["", "watching worker 0 for 3 s"])

    def test_releases_and_logs_of_a_deleted_app_stay_unless_purged(self):
        self.successResultOf(self.deploy())
        self.logs.notice(self.NAME, "hello")
        self.successResultOf(self.controller.delete(self.NAME))
        self.assertTrue((self.directory / "apps" / self.NAME).exists())
        self.assertTrue((self.directory / "logs" / self.NAME).exists())
        self.successResultOf(self.init())
        self.successResultOf(self.controller.delete(self.NAME, purge=True))
        self.assertFalse((self.directory / "apps" / self.NAME).exists())
        self.assertFalse((self.directory / "logs" / self.NAME).exists())


def _raise(error):
    raise error
