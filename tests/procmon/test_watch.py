"""Restarting an app when its files change, on an in-memory machine with real inotify."""

from __future__ import annotations

from shutil import copytree, rmtree

from msgspec.structs import replace

from ood.procmon.core.watch_policy import QUIET_SECONDS
from ood.procmon.rolling.proven_settings import FIRST_PROBATION_SECONDS
from tests.procmon.machine import ContainerTestCase, Node


class WatchTests(ContainerTestCase):
    """One app with one worker."""

    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.set_watch()

    def set_watch(self, value: bool = True) -> None:
        self.converge(watch=value)
        self.turn()

    def turn(self) -> None:
        for _ in range(5):
            self.clock.advance(0)
            self.machine.pump()

    def save(self, name: str = "server.js") -> None:
        (self.home / name).write_text("x")
        self.machine.pump()

    def rest(self) -> None:
        self.clock.advance(QUIET_SECONDS)

    def listen(self) -> Node:
        """Make the newest process listen and pass its probation."""
        node = self.machine.nodes[-1]
        node.listen()
        self.machine.pump()
        self.clock.advance(FIRST_PROBATION_SECONDS)
        return node

    def leave(self, number: int) -> None:
        """Make an old worker exit."""
        self.machine.nodes[number].exit()
        self.turn()

    def test_burst_of_changes_causes_a_single_restart(self) -> None:
        for name in ("a.js", "b.js", "a.js"):
            self.save(name)
            self.clock.advance(QUIET_SECONDS / 2)
        self.assertEqual(len(self.machine.nodes), 1)
        self.rest()
        self.assertEqual(len(self.machine.nodes), 2)
        self.assertIn("watch: a.js, b.js changed", self.logs.texts[-1])
        self.listen()
        self.leave(0)
        self.clock.advance(60)
        self.assertEqual(len(self.machine.nodes), 2)

    def test_only_the_new_directory_is_watched_after_a_deployment(self) -> None:
        """After a deployment the new directory is watched, and the old one no longer."""
        release = self.context.run.with_name(f"{self.context.run.name}-release")
        self.addCleanup(rmtree, copytree(self.home, release))
        self.node_app.rolling_restart(replace(self.app, cwd=str(release)))
        self.listen()
        self.leave(0)
        self.converge(cwd=str(release))
        self.turn()
        for path, processes in (("server.js", 2), (str(release / "server.js"), 3)):
            self.save(path)
            self.rest()
            self.assertEqual(len(self.machine.nodes), processes)

    def test_changes_during_a_restart_cause_exactly_one_more(self) -> None:
        self.save()
        self.rest()
        self.save()
        self.rest()
        self.save()
        self.rest()
        self.assertEqual(len(self.machine.nodes), 2)
        self.listen()
        self.leave(0)
        self.rest()
        self.assertEqual(len(self.machine.nodes), 3)
        self.listen()
        self.leave(1)
        self.clock.advance(60)
        self.assertEqual(len(self.machine.nodes), 3)

    def test_during_another_restart(self) -> None:
        """A change during a manual restart causes another restart afterwards."""
        done = self.node_app.rolling_restart()
        self.save()
        self.rest()
        self.assertEqual(len(self.machine.nodes), 2)
        self.listen()
        self.leave(0)
        self.successResultOf(done)
        self.assertEqual(len(self.machine.nodes), 3)
        self.listen()
        self.leave(1)

    def test_old_worker_keeps_serving_if_changed_files_crash_the_new_one(self) -> None:
        """If the changed files crash the new worker, the old one keeps serving and the log says
        why.
        """
        self.save()
        self.rest()
        self.machine.nodes[-1].exit(1)
        self.assertEqual(self.states(), ["online"])
        self.assertIn("exited with status 1", self.logs.texts[-1])
        self.assertIn("the old workers keep running", self.logs.texts[-1])

    def test_repair_of_a_crashing_app(self) -> None:
        """An app in back-off is started at once when its files change."""
        self.machine.nodes[0].exit(1)
        for _ in range(8):
            self.machine.nodes[-1].exit(1)
            self.clock.advance(15)
        self.machine.nodes[-1].exit(1)
        count = len(self.machine.nodes)
        self.save()
        self.rest()
        self.assertEqual(len(self.machine.nodes), count + 1)
        self.listen()
        self.assertEqual(self.states(), ["online"])

    def test_turning_watch_off_discards_a_pending_change(self) -> None:
        """Turning watch off stops watching and discards a pending change."""
        self.save()
        self.set_watch(False)
        readers = len(self.machine.readers)
        self.save()
        self.clock.advance(60)
        self.assertEqual(len(self.machine.nodes), 1)
        self.set_watch()
        self.assertEqual(len(self.machine.readers), readers + 1)

    def test_own_directory_of_ood_is_ignored(self) -> None:
        """ood's own directory inside the app's is ignored, but others of the same name are not."""
        (self.home / "lib").mkdir()
        (self.home / "lib/run").mkdir()
        self.container.context.run = self.home / "run"
        self.container.context.run.mkdir()
        self.set_watch(False)
        self.set_watch()
        (self.home / "run/x.js").write_text("x")
        self.turn()
        self.rest()
        self.assertEqual(len(self.machine.nodes), 1)
        self.save("lib/run/x.js")
        self.rest()
        self.assertEqual(len(self.machine.nodes), 2)

    def test_stopped_app_is_not_watched(self) -> None:
        readers = len(self.machine.readers)
        self.converge(running=False)
        self.assertLess(len(self.machine.readers), readers)
