"""Launching a worker (mode, command, account, port), and reading the process table."""

from __future__ import annotations

import errno
import json
import os
import random
import shlex
import socket
from pathlib import Path
from typing import Any

from msgspec import structs
from twisted.trial.unittest import SynchronousTestCase

from ood.common.cgroups import WorkerCgroup
from ood.errors import WorkerError
from ood.model.document import App
from ood.net.connect import is_listening
from ood.procmon.endpoints.port import free_port
from ood.procmon.workers import launcher
from ood.procmon.workers.launcher import connection_mode
from ood.system import accounts, command, processes
from ood.system.command import NodeRuntime
from ood.system.environment import QUIET_INSPECTOR
from tests.procmon.machine import ContainerTestCase
from tests.procmon.test_endpoints import TemporaryTestCase


class ModeTests(SynchronousTestCase):
    """Choosing how connections reach workers."""

    def test_handoff_setting_decides_the_mode(self) -> None:
        """The handoff setting decides; without the guard, Node's channel or a port is used."""
        app = App(cwd="/", port=1)
        for changes, guard_unsupported, expected in (
            ({}, False, "guard"),
            ({}, True, "cluster"),
            ({"interpreter": "npm"}, False, "guard"),
            ({"interpreter": "npm"}, True, "port"),
            ({"interpreter": "python3"}, False, "port"),
            ({"handoff": "never"}, False, "port"),
            ({"handoff": "cluster"}, False, "cluster"),
            ({"handoff": "guard"}, True, "guard"),
            ({"node_args": ("--permission",)}, False, "cluster"),
            ({"env": {"NODE_OPTIONS": "--permission"}}, False, "cluster"),
        ):
            changed = App(**{"cwd": app.cwd, "port": 1, **changes})  # type: ignore[arg-type]
            self.assertEqual(connection_mode(changed, guard_unsupported), expected, changes)


class EnvironmentTests(ContainerTestCase):
    """The environment that a worker is spawned with."""

    def environment(self, **settings: Any) -> dict[str, str]:
        self.converge(**settings)
        (node,) = self.machine.nodes
        return node.env

    def test_little_is_inherited(self) -> None:
        """Only the listed variables pass from the service to a worker."""
        self.context.inherited = {"PATH": "/bin", "SECRET": "1", "LC_ALL": "C", "https_proxy": "p"}
        env, account = self.environment(), accounts.find_account(None, None)
        self.assertNotIn("SECRET", env)
        self.assertEqual((env["LC_ALL"], env["https_proxy"], env["PATH"]), ("C", "p", "/bin"))
        self.assertEqual(env["HOME"], account.home)
        self.assertEqual((env["USER"], env["LOGNAME"]), (account.name, account.name))

    def test_app_variables_win_except_those_needed_to_find_ood(self) -> None:
        """The app's variables win, except those that the worker needs to find ood."""
        (self.home / "package.json").write_text('{"name": "shop", "version": "1.2.0"}')
        own = {"NODE_ENV": "test", "PORT": "9", "HOME": "/x", "npm_package_name": "mine"}
        env = self.environment(env={**own, "NODE_APP_INSTANCE": "", "OOD_APP": "b", "PATH": "/x"})
        self.assertEqual((env["npm_package_name"], env["npm_package_version"]), ("mine", "1.2.0"))
        self.assertEqual(env["PATH"], f"/bin:{self.home}/node_modules/.bin:/x")
        self.assertEqual((env["NODE_ENV"], env["PORT"], env["HOME"]), ("test", "9", "/x"))
        self.assertEqual((env["NODE_APP_INSTANCE"], env["OOD_APP"]), ("", "app"))

    def test_guard_comes_after_the_options_of_the_app(self) -> None:
        """The guard comes after the app's own options, in quotes that Node understands."""
        self.context.preload_path = '/o d/"g".cjs'
        env = self.environment(handoff="guard", env={"NODE_OPTIONS": "--enable-source-maps"})
        self.assertEqual(
            shlex.split(env["NODE_OPTIONS"]),
            [
                "--enable-source-maps",
                "--require",
                "/o d/files.cjs",
                QUIET_INSPECTOR,
                "--require",
                '/o d/"g".cjs',
            ],
        )
        for variable, name in (("OOD_JOIN", "join.sock"), ("OOD_BACK", "back.sock")):
            self.assertEqual([Path(env[variable])], [*self.context.run.glob(f"*/{name}")])

    def test_nothing_points_to_the_guard_on_the_cluster_channel(self) -> None:
        """On Node's cluster channel, nothing points to the guard."""
        env = self.environment(node_args=("--title=a",))
        self.assertNotIn("OOD_JOIN", env)
        self.assertNotIn("guard.cjs", env["NODE_OPTIONS"])
        self.assertEqual((env["NODE_UNIQUE_ID"], env["NODE_CHANNEL_FD"]), ("1", "3"))

    def test_node_arguments_go_into_node_options_for_other_interpreters(self) -> None:
        """Where ood doesn't start Node itself, its arguments go into NODE_OPTIONS."""
        env = self.environment(interpreter="sh", handoff="never", node_args=("-r", "a b.js"))
        self.assertRegex(env["NODE_OPTIONS"], r'^-r "a b.js" --require .*loopback.cjs$')
        self.assertEqual(env["HOST"], "127.0.0.1")
        self.assertNotIn("NODE_CHANNEL_FD", env)


class ControlGroupTests(ContainerTestCase):
    """A worker's control group, faked with a plain directory."""

    def setUp(self) -> None:
        super().setUp()
        self.group = WorkerCgroup(self.home / "group")
        self.patch(launcher, "worker_cgroup", lambda _app, _token: self.group)

    def test_worker_is_moved(self) -> None:
        self.converge()
        self.assertEqual(self.group.members(), [self.machine.nodes[0].pid])

    def test_failed_spawn_leaves_no_group_behind(self) -> None:
        """A failed spawn leaves no group behind: each retry would add another."""

        def spawn(*args: Any, **options: Any) -> None:
            self.assertTrue(self.group.path.is_dir())
            raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))

        self.patch(self.machine, "spawnProcess", spawn)
        self.converge()
        error = self.failureResultOf(self.node_app.settled(), WorkerError).value
        self.assertIn("can't create a process", error.message)
        self.assertFalse(self.group.path.exists())


class PermissionTests(TemporaryTestCase):
    """Node's permission model in npm scripts, which the guard would detect too late."""

    def test_mode_depends_on_the_script_that_is_run(self) -> None:
        scripts = {"start": "node --permission --allow-fs-read=* a.js", "other": "node a.js"}
        (self.directory / "package.json").write_text(json.dumps({"scripts": scripts}))
        app = App(cwd=str(self.directory), port=1, interpreter="npm")
        for script, expected in ((None, "port"), ("start", "port"), ("other", "guard")):
            self.assertEqual(
                connection_mode(structs.replace(app, script=script), preload_unsupported=False),
                expected,
            )


class PreflightTests(TemporaryTestCase):
    """Checks made before a worker is started."""

    def app(self, **changes: Any) -> App:
        return App(**{"cwd": str(self.directory), "port": 1, "script": "a.js", **changes})

    def error(self, **changes: Any) -> str:
        runtime = NodeRuntime("/bin/true", "/usr/bin:/bin")
        raised = self.assertRaises(
            WorkerError, command.resolve_command, self.app(**changes), runtime
        )
        return str(raised)

    def test_error_names_the_setting_whose_value_is_missing(self) -> None:
        self.assertIn("a.js: No such file or directory", self.error())
        self.assertIn("script: none is set", self.error(script=None))
        self.assertIn("cwd: /nowhere", self.error(cwd="/nowhere"))
        self.assertIn("there is no user nobody-here", self.error(user="nobody-here"))
        self.assertIn("no program florp", self.error(interpreter="florp"))
        (self.directory / "package.json").write_text('{"scripts":{"serve":"x"}}')
        error = self.error(interpreter="npm", script=None)
        self.assertIn("no script start", error)
        self.assertIn("available scripts: serve", error)

    def test_malformed_package_json_counts_as_having_no_scripts(self) -> None:
        """A malformed package.json, or a FIFO in its place, counts as having no scripts."""
        for content in ("[]", "{", '{"scripts":7}', "\x00"):
            (self.directory / "package.json").write_text(content)
            self.assertIn("no script", self.error(interpreter="npm", script="x"))
        (self.directory / "package.json").unlink()
        os.mkfifo(self.directory / "package.json")
        self.assertIn("no script", self.error(interpreter="npm", script="x"))

    def test_program_must_be_executable(self) -> None:
        (self.directory / "a.js").write_text("")
        (self.directory / "a.js").chmod(0o644)
        self.assertIn("can't run", self.error(interpreter="none"))

    def test_group_permissions_apply_to_members_only(self) -> None:
        inner = self.directory / "inner"
        inner.mkdir(mode=0o750)
        group = inner.stat().st_gid
        for groups, wall in ((frozenset({group}), None), (frozenset({99_999}), inner)):
            account = accounts.SystemUser("x", "/", 99_999, 99_999, groups, other=True)
            self.assertEqual(accounts.blocking_path(account, inner, os.X_OK), wall)

    def test_node_out_of_reach(self) -> None:
        """A Node binary in a directory that the user can't enter is refused with a hint."""
        closed = self.directory / "home"
        closed.mkdir(mode=0o700)
        node = closed / "node"
        self.assertEqual(
            command.require_runnable(self.stranger(), "/bin/true", "node"), "/bin/true"
        )
        node.write_text("")
        node.chmod(0o755)
        error = self.assertRaises(
            WorkerError, command.require_runnable, self.stranger(), str(node), "node"
        )
        self.assertIn("node: user x can't enter /", str(error))
        self.assertIn("install node where every user can run it", str(error))

    def stranger(self) -> accounts.SystemUser:
        return accounts.SystemUser("x", "/", 99_999, 99_999, frozenset({99_999}), other=True)

    def test_resolved_script_stands_between_node_and_app_arguments(self) -> None:
        """The script's symlink is resolved, with Node's arguments before it and the app's after."""
        (self.directory / "b.js").write_text("")
        (self.directory / "a.js").symlink_to("b.js")
        app = self.app(node_args=("--inspect",), args=("x",))
        argv = command.resolve_command(app, NodeRuntime("/bin/true")).argv
        script = str((self.directory / "b.js").resolve())
        self.assertEqual(argv, ("/bin/true", "--inspect", script, "x"))


class PortTests(SynchronousTestCase):
    """Worker ports and extra app ports."""

    def test_free_port_is_below_the_ephemeral_range_and_unused(self) -> None:
        """A free port is below the ephemeral range and has no listener."""
        port = free_port(frozenset(), random.Random(1))
        self.assertTrue(20_000 <= port < 32_768)
        self.assertFalse(is_listening(port))
        with socket.socket() as sock:
            sock.bind(("127.0.0.1", port))
            sock.listen()
            self.assertTrue(is_listening(port))


class ProcessTests(SynchronousTestCase):
    """The process table."""

    def test_current_process_is_found_with_its_parent(self) -> None:
        """The current process is found with its parent, and belongs to it but not the reverse."""
        me = processes.read(os.getpid())
        assert me is not None
        self.assertEqual(me.parent, os.getppid())
        self.assertGreater(me.memory_bytes, 1 << 20)
        self.assertTrue(processes.belongs_to_tree(me.pid, me.parent))
        self.assertFalse(processes.belongs_to_tree(me.parent, me.pid))
        self.assertFalse(processes.belongs_to_tree(1 << 23, me.pid))

    def test_family_is_the_session_and_its_descendants(self) -> None:
        """A family is the session's processes plus their descendants in any session."""

        def process(pid: int, parent: int, session: int, zombie: bool = False) -> processes.Process:
            return processes.Process(pid, parent, session, 1, 0.0, 0, zombie)

        every = [
            process(10, 1, 10),
            process(11, 10, 10),
            process(12, 11, 12),
            process(13, 1, 10),
            process(14, 10, 10, zombie=True),
            process(20, 1, 20),
        ]
        table = {one.pid: one for one in every}
        found = {one.pid for one in processes.family(table, {10})}
        self.assertEqual(found, {10, 11, 12, 13})
