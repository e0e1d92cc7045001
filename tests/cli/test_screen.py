"""Full-screen commands on a real pseudo-terminal: display, updates, exit and cleanup."""

from __future__ import annotations

import json
import os
import signal

from tests.cli.process import Command, ProcessCase

LEAVES_SCREEN = b"\x1b[?1049l"
"""Escape sequence that leaves the terminal's alternate screen."""


class ScreenTests(ProcessCase):
    async def shown(self, *arguments: str) -> Command:
        await self.controller.start("shop.example")
        command = self.spawn(*arguments, terminal=True)
        await command.until(b"shop.example")
        return command

    async def ends(self, command: Command, keys: bytes) -> None:
        command.out = b""
        command.transport.write(keys)
        self.assertEqual(await command.ended, 0)
        self.assertIn(LEAVES_SCREEN, command.out)

    async def test_monit_shows_workers_and_log_and_quits_on_q(self) -> None:
        """``monit`` shows workers and the log, updates live, and quits on q."""
        command = await self.shown("monit")
        await command.until(b"4001")
        await command.until(b"first\\x1b[2J line")
        await self.controller.scale("shop.example", "2")
        self.clock.advance(1)
        await command.until(b"4002")
        command.transport.write(b"\x1b[C")
        await command.until(b"log of shop.example: out")
        await self.ends(command, b"q")

    async def test_status_watch_updates_and_quits_on_q(self) -> None:
        """``status --watch`` works for all apps and for one, and quits on q."""
        for arguments in (("status", "-w"), ("status", "shop.example", "--watch")):
            command = await self.shown(*arguments)
            await self.ends(command, b"q")

    async def test_screen_uses_utf8_in_the_c_locale(self) -> None:
        """The screen still uses UTF-8 in the C locale."""
        plain = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
        self.patch(os, "environ", {**os.environ, **plain})
        command = await self.shown("monit")
        await command.until("↓ app".encode())
        await self.ends(command, b"q")

    async def test_ctrl_c_restores_the_terminal(self) -> None:
        command = await self.shown("monit")
        command.transport.write(b"\x03")
        self.assertEqual(await command.ended, 130)
        self.assertIn(LEAVES_SCREEN, command.out)

    async def test_last_known_state_stays_when_the_service_stops(self) -> None:
        """When the service stops, the last known state stays on screen and is marked as such."""
        command = await self.shown("monit")
        await self.service.stopService()
        await command.until(b"the last known state")
        await self.ends(command, b"q")

    async def test_no_color_is_honoured(self) -> None:
        self.patch_environment()
        command = await self.shown("monit")
        await command.until(b"online")
        self.assertNotRegex(command.out, rb"\x1b\[[0-9;]*3[0-7]m")
        await self.ends(command, b"q")

    def patch_environment(self) -> None:
        import os

        self.patch(os, "environ", {**os.environ, "NO_COLOR": "1"})

    async def test_error_for_an_unknown_app_appears_on_the_normal_screen(self) -> None:
        command = self.spawn("status", "nobody", "--watch", terminal=True)
        self.assertEqual(await command.ended, 1)
        self.assertIn(b"there is no app nobody", command.out.partition(LEAVES_SCREEN)[2])

    async def test_error_without_a_terminal_suggests_json(self) -> None:
        for arguments in (("monit",), ("status", "--watch")):
            status, out, err = await self.ood(*arguments)
            self.assertEqual((status, out), (1, ""))
            self.assertIn("--json", err)

    async def test_each_change_is_printed_as_one_json_line(self) -> None:
        command = self.spawn("status", "--watch", "--json")
        await command.until(b'"stopped"')
        await self.controller.start("shop.example")
        self.clock.advance(1)
        await command.until(b'"online"')
        lines = [json.loads(line) for line in command.out.splitlines()]
        self.assertEqual([line["apps"][0]["state"] for line in lines], ["stopped", "online"])
        command.transport.signalProcess(signal.SIGINT)
        await command.ended
        self.assertEqual(command.err, b"")
