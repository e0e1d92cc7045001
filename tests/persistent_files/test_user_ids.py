"""The IDs of apps' users, and the processes that end with them."""

from __future__ import annotations

import grp
import os
import pwd
import subprocess
import sys
from unittest import SkipTest, skipUnless

from twisted.internet import reactor
from twisted.internet.defer import DeferredList
from twisted.internet.threads import deferToThread

from ood.system.users import user_ids
from tests.deploy.test_releases import run
from tests.persistent_files.test_service import AppDataCase
from tests.support.app_data import make_app_data

ECHO = """
import os, sys
{}
for line in sys.stdin:
    print(line, end="", flush=True)
"""
"""A program that changes its IDs, and then answers for as long as it lives."""


@skipUnless(os.geteuid() == 0, "only root can create users")
class UserIdTests(AppDataCase):
    def setUp(self) -> None:
        super().setUp()
        self.record = self.apps.with_name("ids")
        self.name = f"i{os.getpid()}"

    def container(self, change_ids: str) -> subprocess.Popen[str]:
        """Start a process in a PID namespace of its own."""
        if subprocess.run(["unshare", "--pid", "--fork", "true"], check=False).returncode:
            raise SkipTest("unshare can't create a PID namespace here")
        command = ["unshare", "--pid", "--fork", sys.executable, "-c", ECHO.format(change_ids)]
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )
        self.addCleanup(process.__exit__, None, None, None)
        self.assertTrue(self.answers(process))
        return process

    def answers(self, process: subprocess.Popen[str]) -> bool:
        assert process.stdin
        assert process.stdout
        try:
            os.write(process.stdin.fileno(), b"ping\n")
        except BrokenPipeError:
            return False
        return bool(process.stdout.readline())

    def test_ids_of_running_processes_are_not_chosen(self) -> None:
        first = user_ids.NARROW_IDS.start
        self.container(
            f"os.setgroups([{first}]); os.setresgid(0, 0, {first + 1});"
            f"os.setresuid({first + 2}, {first + 3}, {first + 4})"
        )
        self.assertIsNone(user_ids.reserve_id(range(first, first + 5), self.record))
        self.assertEqual(user_ids.reserve_id(range(first, first + 6), self.record), first + 5)

    def test_ids_of_users_and_groups_are_not_chosen(self) -> None:
        for number in (pwd.getpwnam("nobody").pw_uid, grp.getgrnam("tty").gr_gid):
            self.assertIsNone(user_ids.reserve_id(range(number, number + 1), self.record))

    def test_id_is_given_only_once(self) -> None:
        ids = user_ids.WIDE_IDS[:3]
        given = [user_ids.reserve_id(ids, self.record) for _ in range(4)]
        self.assertCountEqual(given, [*ids, None])

    @run
    async def test_next_site_gets_neither_id_of_a_former_one(self) -> None:
        seen: set[int] = set()
        for _ in range(2):
            user = await self.keeper.make_user(self.name)
            entry = pwd.getpwnam(user)
            await self.keeper.remove_user(self.name, user)
            self.assertFalse(seen & {entry.pw_uid, entry.pw_gid})
            self.assertRaises(KeyError, grp.getgrnam, user)
            seen |= {entry.pw_uid, entry.pw_gid}

    @run
    async def test_container_with_the_same_id_survives_removal(self) -> None:
        user = await self.keeper.make_user(self.name)
        self.addCleanup(lambda: self.keeper.remove_user(self.name, user))
        database = self.container(f"os.setuid({pwd.getpwnam(user).pw_uid})")
        await self.keeper.remove_user(self.name, user)
        self.assertTrue(self.answers(database))
        self.assertRaises(KeyError, pwd.getpwnam, user)

    @run
    async def test_group_of_an_interrupted_attempt_is_replaced(self) -> None:
        number = user_ids.reserve_id(user_ids.usable_ids(busybox=False))
        subprocess.run(["/usr/sbin/groupadd", "-g", str(number), f"ood-{self.name}"], check=True)
        user = await self.keeper.make_user(self.name)
        self.addCleanup(lambda: self.keeper.remove_user(self.name, user))
        self.assertEqual(pwd.getpwnam(user).pw_gid, grp.getgrnam(user).gr_gid)

    @run
    async def test_two_services_give_namesakes_different_users(self) -> None:
        other = make_app_data(reactor, reactor, self.apps.with_name("others"), deferToThread)
        keepers = (self.keeper, other)
        made = await DeferredList(
            [keeper.make_user(self.name) for keeper in keepers], consumeErrors=True
        )
        for keeper, (succeeded, user) in zip(keepers, made, strict=True):
            if succeeded:
                await keeper.remove_user(self.name, user)
        self.assertEqual([succeeded for succeeded, _ in made], [True, True], made)
        self.assertNotEqual(made[0][1], made[1][1])
