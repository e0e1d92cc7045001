"""Effects, output and exit status of the basic commands."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

from msgspec.structs import replace
from twisted.internet.defer import Deferred, fail

from ood import __version__
from ood.cli.connection.client import ApiClient
from ood.errors import UnavailableError, WorkerError
from ood.model.status import Advice, AppStatus
from tests.cli.support import CliCase, Terminal, WaitingCase


class SeedTests(CliCase):
    """The examples that ood's help has always shown."""

    def test_every_example_succeeds_and_is_stored(self) -> None:
        """Every example succeeds, and its changes are stored."""
        self.ood("init", "testapp", "--cwd", "/srv", "--script", "x.js")
        self.ood("init", "example.com", "--cwd", "/srv", "--script", "x.js")
        for line in (
            "help status",
            "help config",
            "start testapp",
            "stop example.com",
            "status",
            "config --get",
            "config --get httpPort",
            "config --set httpsPort 443",
            "config --get --app example.com",
            "config -a example.com -g port",
            "config -a testapp -s cwd /home/test/testapp",
            "scale example.com 12",
            "config --app example.com --set cwd /var/www/example.com",
            "restart testapp",
            "log",
        ):
            result = self.ood(*line.split())
            self.assertEqual((result.status, result.err), (0, ""), line)
        self.assertEqual(self.controller.document.apps["testapp"].cwd, "/home/test/testapp")
        self.assertEqual(self.controller.document.apps["example.com"].instances, 12)
        self.assertEqual(self.controller.document.settings.https_port, 443)


class VerbTests(CliCase):
    def test_start_and_stop(self) -> None:
        """``start`` and ``stop`` report the resulting state."""
        self.assertIn("shop.example is online, 1 worker", self.ood("start", "shop.example").out)
        self.assertIn("shop.example is stopped.", self.ood("stop", "shop.example").out)

    def test_failure_of_one_app_does_not_stop_the_rest(self) -> None:
        """Commands accept several apps or ``all``, and one failure doesn't stop the rest."""
        self.ood("init", "blog", "--cwd", "/srv", "--script", "x")
        result = self.ood("start", "blog", "lost", "shop.example")
        self.assertEqual((result.status, result.out.count("is online")), (1, 2))
        self.assertIn("1 app failed: lost", result.err)
        self.assertEqual(self.ood("stop", "blog").status, 0)
        self.assertEqual(self.ood("restart", "all").out.count("\n"), 1)
        stopped = self.ood("stop", "all", "--json").value
        self.assertEqual([one["name"] for one in stopped["apps"]], ["shop.example"])
        self.assertEqual(self.ood("start", "all").out.count("is online"), 2)

    def test_signed_count_is_not_parsed_as_an_option(self) -> None:
        """A count with a leading sign is parsed as a number, not as an option."""
        for wanted, workers in (("3", 3), ("+2", 5), ("-1", 4)):
            result = self.ood("scale", "shop.example", wanted, "--json")
            self.assertEqual(result.value["wanted"], workers)

    def test_init_shows_the_advice_to_let_a_site_sleep(self) -> None:
        """``ood init`` shows the service's advice to let a new site sleep when idle."""
        status = self.controller.status
        advice = Advice(text="only 200 MB are free", key="instances", value="0-1")
        self.controller.status = lambda name: [replace(status(name)[0], advice=(advice,))]
        said = self.ood("init", "blog", "--cwd", "/srv", "--script", "x").out
        self.assertIn("only 200 MB are free: ood config -a blog -s instances 0-1", said)

    def test_scale_shows_advice_with_the_command_that_applies_it(self) -> None:
        """``ood scale`` shows the service's advice, with the command that applies it."""
        scale = self.controller.scale
        advice = Advice(text="it uses socket.io", key="sticky", value="cookie")

        def advised(name: str, instances: str) -> Deferred[AppStatus]:
            return scale(name, instances).addCallback(replace, advice=(advice,))

        self.controller.scale = advised
        said = self.ood("scale", "shop.example", "2").out
        self.assertIn("socket.io: ood config -a shop.example -s sticky cookie\n", said)

    def test_delete_removes_the_app(self) -> None:
        self.assertEqual(self.ood("delete", "shop.example").status, 0)
        self.assertEqual(self.controller.document.apps, {})

    def test_json_option_works_with_every_command(self) -> None:
        """``--json`` works with every command, before or after the command name."""
        for line in (
            "--json status",
            "status --json",
            "status shop.example --json",
            "start shop.example --json",
            "restart --json shop.example",
            "stop shop.example --json",
            "config --json",
            "config --json --get httpPort",
            "config --json -s httpPort 81",
            "init blog --cwd /srv --script x --json",
            "delete blog --json",
        ):
            result = self.ood(*line.split())
            self.assertEqual(result.status, 0, result.err)
            self.assertIsNotNone(result.value)

    def test_url_for_a_name(self) -> None:
        """A URL given as an app name is rejected, with its host as a suggestion."""
        for command in ("start https://Shop.Example/", "init https://Shop.Example/ a.zip"):
            error = self.ood(*command.split()).err
            self.assertIn("is a URL, not a name\n  - did you mean shop.example?", error)

    def test_names_are_quoted(self) -> None:
        """App names are escaped in the request path."""
        for name in ("../settings?x=/", "..", "", "a b?c#d%2f", "ü"):
            result = self.ood("stop", name)
            self.assertEqual(result.status, 1)
            self.assertIn(f"there is no app {name}".rstrip(), result.err)
        self.assertEqual({call[0] for call in self.controller.calls}, {"stop"})


class InitTests(CliCase):
    """``ood init`` for an existing directory."""

    def app(self, **files: str) -> str:
        directory = Path(self.mktemp())
        directory.mkdir()
        for name, text in files.items():
            (directory / name.replace("_", ".")).write_text(text)
        return str(directory)

    def test_start_command_is_detected_and_reported(self) -> None:
        """``init`` detects the start command, reports it and suggests the next step."""
        where = self.app(package_json='{"scripts": {"start": "node main.js 1"}}', main_js="")
        result = self.ood("init", "blog", "--cwd", where)
        self.assertEqual(result.status, 0, result.err)
        self.assertIn("node main.js 1  (scripts.start in package.json)", result.out)
        self.assertIn("Next: ood start blog", result.out)
        app = self.controller.document.apps["blog"]
        self.assertEqual((app.script, app.args), ("main.js", ("1",)))
        self.assertEqual(app.cwd, str(Path(where).absolute()))

    def test_current_directory_is_inspected_by_default(self) -> None:
        """Without options, ``init`` inspects the current directory."""
        self.assertEqual(self.ood("init", "x").status, 1)  # the test directory has nothing to run
        self.assertEqual(list(self.controller.document.apps), ["shop.example"])

    def test_app_in_the_home_directory_gets_a_backup_warning(self) -> None:
        """An app in the user's home directory gets a warning that backups include all of it."""
        home = Path(self.mktemp()).absolute()
        home.mkdir()
        self.patch(os, "environ", {**os.environ, "HOME": str(home)})
        line = ("--script", "/bin/sh", "--interpreter", "none")
        self.assertIn(
            "backups include that whole directory",
            self.ood("init", "job", "--cwd", str(home), *line).out,
        )
        self.assertEqual(str(home), self.controller.document.apps["job"].cwd)
        changed = self.ood("config", "-a", "job", "-s", "cwd", str(home.parent))
        self.assertEqual(changed.status, 0, changed.err)
        self.assertNotIn(
            "backups include that whole directory", self.ood("init", "other", *line).out
        )

    def test_every_option_reaches_the_configuration(self) -> None:
        line = (
            "init blog --cwd /srv --script run.sh --interpreter none --instances max"
            " --domain a.example --domain *.b.example"
            " --user nobody --env A=1 --env B=x=y --port 4000 --default --node system"
        )
        self.assertEqual(self.ood(*line.split()).status, 0)
        app = self.controller.document.apps["blog"]
        self.assertEqual((app.script, app.interpreter, app.instances), ("run.sh", "none", "max"))
        self.assertEqual(app.domains, ("a.example", "*.b.example"))
        self.assertEqual((app.user, app.port, app.default), ("nobody", 4000, True))
        self.assertEqual((app.env, app.node), ({"A": "1", "B": "x=y"}, "system"))

    def test_script_option_is_suggested_if_nothing_is_runnable(self) -> None:
        """If nothing runnable is found, the error suggests ``--script``."""
        result = self.ood("init", "blog", "--cwd", self.app())
        self.assertEqual(result.status, 1)
        self.assertIn("--script FILE", result.err.splitlines()[1])

    def test_missing_directory_is_named_in_the_error(self) -> None:
        result = self.ood("init", "blog", "--cwd", "/nowhere/at/all")
        self.assertEqual(result.status, 1)
        self.assertIn("/nowhere/at/all is not a directory", result.err)

    def test_malformed_options_are_usage_errors(self) -> None:
        for line in ("--env A", "--env =x", "--interpreter python3"):
            self.assertEqual(
                self.ood("init", "blog", "--cwd", "/srv", *line.split()).status, 2, line
            )

    def test_missing_dependencies_suggest_deploy(self) -> None:
        """If dependencies aren't installed, ``init`` suggests ``ood deploy``."""
        where = self.app(package_json='{"dependencies": {"socket.io": "4"}}', server_js="")
        said = self.ood("init", "blog", "--cwd", where).out
        self.assertIn("ood deploy blog", said)


class ConfigTests(CliCase):
    def test_repeated_command_reports_no_change(self) -> None:
        """In JSON output, ``changed`` is true at first and false when a command is repeated."""
        for line in (
            "config -a shop.example -s instances 2",
            "config -s accessLog json",
            "init blog.example --script x.js --cwd /srv",
            "start shop.example",
            "scale shop.example 3",
            "maintenance shop.example on",
            "delete shop.example --if-exists",
        ):
            changed = [self.ood(*line.split(), "--json").value["changed"] for _ in range(2)]
            self.assertEqual(changed, [True, False], line)

    def test_waiting_for_a_restart(self) -> None:
        """The restart hint is shown only for the change that first makes a restart necessary."""
        status = self.controller.status
        for before, after, said in ((False, True, True), (True, True, False), (False,) * 3):
            pending = iter((before, after))
            self.patch(
                self.controller,
                "status",
                lambda name, pending=pending: [
                    replace(status(name)[0], pending_restart=next(pending))
                ],
            )
            done = self.ood("config", "-a", "shop.example", "-s", "env.A", "1")
            self.assertEqual("ood restart shop.example" in done.err, said, done.err)

    def test_export_writes_non_default_settings_without_secrets(self) -> None:
        """``--export`` writes non-default settings without secrets, and backs up the old file."""
        file = Path(self.mktemp())
        self.ood("config", "-a", "shop.example", "-s", "instances", "2", "-s", "env.API_KEY", "x")
        export = ("config", "-a", "shop.example", "--export", str(file))
        self.assertIn("env.API_KEY", self.ood(*export).out)
        self.assertEqual(json.loads(file.read_text()), {"instances": 2})
        self.assertFalse(self.ood(*export, "--json").value["changed"])
        self.ood("config", "-a", "shop.example", "-s", "instances", "3")
        self.assertTrue(self.ood(*export, "--json").value["changed"])
        self.assertIn('"instances": 2', file.with_name(file.name + "~").read_text())
        self.assertEqual(json.loads(self.ood(*export[:-1], "-").out), {"instances": 3})

    def test_all_keys_or_only_the_requested_value_are_printed(self) -> None:
        """``config`` prints all keys, and ``-g`` prints only the requested value."""
        self.assertRegex(self.ood("config").out, r"(?m)^httpPort +8080$")
        self.assertEqual(self.ood("config", "-g", "httpPort").out, "8080\n")
        self.assertEqual(self.ood("config", "-a", "shop.example", "-g", "cwd").out, "/srv/shop\n")
        self.assertEqual(self.ood("config", "-a", "shop.example", "-g", "args").out, "[]\n")
        self.assertEqual(self.ood("config", "-a", "shop.example", "-g", "user").out, "\n")

    def test_set_and_unset(self) -> None:
        """Several keys, including an environment variable, can be changed at once."""
        line = "-a shop.example -s instances 2 -s env.MODE a=b --unset user -s nodeArgs --inspect"
        result = self.ood("config", *line.split())
        self.assertEqual(result.status, 0, result.err)
        app = self.controller.document.apps["shop.example"]
        self.assertEqual((app.instances, app.env), (2, {"MODE": "a=b"}))
        self.assertEqual(app.node_args, ("--inspect",))
        self.assertEqual(self.ood("config", "-a", "shop.example", "-g", "env.MODE").out, "a=b\n")

    def test_set_stands_out(self) -> None:
        """On a terminal, keys with default values are dimmed."""
        self.patch_environment("NO_COLOR", "")
        self.patch_environment("TERM", "xterm")
        self.ood("config", "-a", "shop.example", "-s", "instances", "3")
        shown = self.ood("config", "-a", "shop.example", terminal=True).out
        lines = [line for line in shown.splitlines() if not line.startswith("\x1b[2m")]
        self.assertEqual([line.split()[0] for line in lines], ["cwd", "port", "instances"])

    def test_env_file_sets_all_variables_or_none(self) -> None:
        """``--env-file`` sets all variables or none, and doesn't print their values."""
        file = Path(self.mktemp())
        file.write_text("# the shop's\nDB=postgres://a:b@db/shop\nexport KEY='s3 #cret'\n")
        result = self.ood("config", "-a", "shop.example", "--env-file", str(file))
        self.assertEqual((result.status, result.out), (0, "Set: env.DB, env.KEY.\n"))
        wanted = {"DB": "postgres://a:b@db/shop", "KEY": "s3 #cret"}
        self.assertEqual(self.controller.document.apps["shop.example"].env, wanted)
        file.write_text("DB=other\nfoo bar\n")
        result = self.ood("config", "-a", "shop.example", "--env-file", str(file))
        self.assertIn("line 2: is not understood", result.err)
        self.assertEqual(self.controller.document.apps["shop.example"].env, wanted)
        self.assertIn("requires --app", self.ood("config", "--env-file", str(file)).err)

    def test_set_with_a_sign(self) -> None:
        """KEY=VALUE is split, but a key that is a path containing ``=`` is not."""
        line = "-a shop.example -s env.MODE=a=b --set instances=3 -s redirects./a=b /c"
        result = self.ood("config", *line.split())
        self.assertEqual(result.status, 0, result.err)
        app = self.controller.document.apps["shop.example"]
        self.assertEqual((app.instances, app.env), (3, {"MODE": "a=b"}))
        self.assertEqual([*app.redirects], ["/a=b"])
        self.ood("config", "-a", "shop.example", "--unset", "env.MODE", "--unset", "instances")
        app = self.controller.document.apps["shop.example"]
        self.assertEqual((app.instances, app.env), (1, {}))

    def test_all_or_nothing(self) -> None:
        """One invalid value rejects the whole change, and all faults are reported on one line."""
        line = "-a shop.example -s instances 2 -s port many -s colour red"
        result = self.ood("config", *line.split())
        self.assertEqual(result.status, 1)
        self.assertEqual(result.err.count("\n"), 1)
        self.assertIn("port", result.err)
        self.assertIn("colour", result.err)
        self.assertEqual(self.controller.document.apps["shop.example"].instances, 1)

    def test_bare_number_is_echoed_with_its_unit(self) -> None:
        """A bare number is echoed with its unit, and an implausible one causes a warning."""
        for key, text, shown, doubt in (
            ("killTimeout", "1500", "1500 ms", ""),
            ("killTimeout", "30s", "30000 ms (30s)", ""),
            ("bodyLimit", "10", "10 bytes", "for megabytes write 10M"),
            ("hsts", "365", "365 s", "for days write 365d"),
            ("restartDelay", "0", "0", ""),
            ("expBackoffRestartDelay", "200ms", "200 ms", ""),
        ):
            result = self.ood("config", "-a", "shop.example", "-s", key, text)
            self.assertEqual(result.out, f"{key}  {shown}\n")
            self.assertIn(doubt, result.err)
            self.assertEqual(bool(doubt), bool(result.err))
        # -g prints a plain number, for scripts.
        self.assertEqual(self.ood("config", "-a", "shop.example", "-g", "hsts").out, "365\n")

    def test_short_duration_needs_a_unit(self) -> None:
        before = self.controller.document
        for words in (
            ("-a", "shop.example", "-s", "killTimeout", "30"),
            ("-a", "shop.example", "-s", "cache", "30"),
            ("-a", "shop.example", "-s", "rules./api", "responseTimeout=30"),
            ("-s", "buildTimeout", "30"),
        ):
            result = self.ood("config", *words)
            self.assertEqual(result.status, 1, words)
            self.assertIn("30s or 30ms", result.err)
        self.assertEqual(self.controller.document, before)

    def test_name_as_typed(self) -> None:
        """App names ignore case and a trailing dot."""
        self.assertEqual(self.ood("start", "Shop.Example.").status, 0)

    def test_mistyped_key_gets_a_suggestion(self) -> None:
        """A mistyped key gets a suggestion, with both ``-g`` and ``-s``."""
        for option in (("-g", "htpPort"), ("-s", "htpPort", "1")):
            result = self.ood("config", *option)
            self.assertEqual(result.status, 1)
            self.assertIn("did you mean httpPort?", result.err)

    def test_conflicting_or_incomplete_options_send_no_request(self) -> None:
        """Conflicting or incomplete options are rejected before any request is sent."""
        for line in ("-g a -s b c", "-s a", "-s a 1 -s a 2", "-s a 1 --unset a", "--unset"):
            self.assertEqual(self.ood("config", *line.split()).status, 2, line)
        self.assertEqual(self.controller.calls, [])


class StatusTests(CliCase):
    def test_piped_rows_can_be_split_into_columns(self) -> None:
        """In piped output, each row repeats the app's name and can be split into columns."""
        self.ood("scale", "shop.example", "2")
        self.ood("start", "shop.example")
        head, *rows = self.ood("status").out.splitlines()
        self.assertEqual(head.split()[:5], ["name", "version", "instance", "pid", "state"])
        self.assertEqual(len(rows), 2)
        first = rows[0].split()
        self.assertEqual(first[:5], ["shop.example", "1.2.3", "0", "4001", "online"])
        self.assertEqual(rows[1].split()[0], "shop.example")

    def test_app_without_workers_still_has_a_row(self) -> None:
        [_, row] = self.ood("status").out.splitlines()
        self.assertEqual(row.split()[:5], ["shop.example", "1.2.3", "-", "-", "stopped"])

    def test_single_app_is_shown_in_detail(self) -> None:
        self.ood("start", "shop.example")
        out = self.ood("status", "shop.example").out
        for text in ("/srv/shop", "http://127.0.0.1:3001/", "4001", "preload"):
            self.assertIn(text, out)

    def test_apps_are_listed_in_the_order_of_the_arguments(self) -> None:
        for name in ("blog", "api"):
            self.ood("init", name, "--cwd", "/srv", "--script", "x")
        lines = self.ood("status", "shop.example", "api").out.splitlines()
        self.assertEqual([line.split()[0] for line in lines[1:3]], ["shop.example", "api"])
        self.assertNotIn("blog", "".join(lines))
        value = self.ood("status", "api", "blog", "--json").value
        self.assertEqual([one["name"] for one in value["apps"]], ["api", "blog"])
        result = self.ood("status", "api", "blgo")
        self.assertEqual((result.status, result.out), (1, ""))
        self.assertIn("there is no app blgo\n  - did you mean blog?", result.err)

    def test_empty_list_shows_how_to_add_an_app(self) -> None:
        """Without apps, the output shows how to add one."""
        self.ood("delete", "shop.example")
        self.assertIn("ood init shop.example https:", self.ood("status").out)

    def test_delete_asks_for_confirmation_on_a_terminal(self) -> None:
        """On a terminal, ``delete`` asks for confirmation unless the app doesn't exist."""
        self.patch(sys, "stdin", Terminal("n\n"))
        self.assertIn("Nothing was changed", self.ood("delete", "shop.example", terminal=True).err)
        mistyped = self.ood("delete", "shpo.example", terminal=True)
        self.assertEqual(mistyped.status, 1)
        self.assertNotIn("[y/N]", mistyped.err + mistyped.out)
        self.assertIn("no app shpo.example", mistyped.err)
        self.assertIn("shop.example", self.controller.document.apps)

    def test_rm_in_scripts(self) -> None:
        """Without a terminal, the aliases of ``delete`` require ``--yes``."""
        for name in ("rm", "remove", "destroy"):
            refused = self.ood(name, "shop.example")
            self.assertEqual(refused.status, 1)
            self.assertIn(f"ood {name} shop.example --yes", refused.err)
            self.assertIn("shop.example", self.controller.document.apps)
        self.assertEqual(self.ood("rm", "shop.example", "--yes").status, 0)
        self.assertEqual(self.controller.document.apps, {})

    def test_colours_are_used_only_on_terminals(self) -> None:
        """Colours are used only on terminals, and not with NO_COLOR."""
        self.ood("start", "shop.example")
        self.assertIn("\x1b[", self.ood("status", terminal=True).out)
        self.assertNotIn("\x1b[", self.ood("status").out)
        self.patch_environment("NO_COLOR", "1")
        self.assertNotIn("\x1b[3", self.ood("status", terminal=True).out)

    def test_narrow_terminal_drops_whole_columns(self) -> None:
        """On a narrow terminal, whole columns are dropped instead of truncated."""
        self.ood("start", "shop.example")
        self.patch_environment("COLUMNS", "60")
        out = self.ood("status", terminal=True).out
        self.assertIn("shop.example", out)
        self.assertIn("online", out)
        self.assertNotIn("version", out)
        self.assertNotIn("…", out)


class LogTests(CliCase):
    def setUp(self) -> None:
        super().setUp()
        self.successResultOf(self.controller.init("blog", {"cwd": "/srv/blog"}))
        for number in range(4):
            self.controller.log("shop.example", f"shop {number}", "err" if number % 2 else "out")
            self.controller.log("blog", f"blog {number}")

    def test_lines_of_all_apps_are_merged_in_time_order(self) -> None:
        """Without an app name, the lines of all apps are merged in time order."""
        lines = self.ood("log", "-n", "3").out.splitlines()
        self.assertEqual(
            [line.split(maxsplit=4)[1:] for line in lines],
            [
                ["shop.example", "0", "out", "shop 2"],
                ["blog", "0", "out", "blog 3"],
                ["shop.example", "0", "err", "shop 3"],
            ],
        )

    def test_lines_can_be_filtered_by_app_and_stream(self) -> None:
        lines = self.ood("log", "shop.example", "--err").out.splitlines()
        self.assertEqual(
            lines,
            ["2026-01-02T03:04:01.000Z 0 err shop 1", "2026-01-02T03:04:03.000Z 0 err shop 3"],
        )

    def test_json_has_one_object_per_line(self) -> None:
        """``--json`` prints one object per line, including the app's name."""
        lines = self.ood("log", "shop.example", "-n", "1", "--json").out.splitlines()
        self.assertEqual(
            [json.loads(line)["app"] + " " + json.loads(line)["text"] for line in lines],
            ["shop.example shop 3"],
        )

    def test_control_characters_are_escaped(self) -> None:
        """Control characters are escaped, so an app can't control the terminal or forge lines."""
        self.controller.log("blog", "\x1b]0;title\x07\x9b2J\r\x1b[31mred\x1b[0m\nfake\u202e")
        for terminal in (False, True):
            out = self.ood("log", "blog", "-n", "1", terminal=terminal).out
            self.assertEqual(out.count("\n"), 1)
            self.assertIn("\\x1b]0;title\\x07\\x9b2J\\x0dred\\x0afake\\u202e", out)
            self.assertFalse({"\x1b", "\x07", "\x9b", "\r"} & set(out), out)

    def test_line_count_may_be_zero_but_not_out_of_range(self) -> None:
        """``-n 0`` prints nothing, and values out of range are usage errors."""
        self.assertEqual(self.ood("log", "-n", "0").out, "")
        for wrong in ("-1", "10001", "x"):
            self.assertEqual(self.ood("log", "-n", wrong).status, 2)


class FollowTests(CliCase):
    def meanwhile(self, done: Deferred[None]) -> None:
        for number in range(3):
            self.controller.log("shop.example", f"new {number}")
            self.stub.flush()
        self.api.stop()
        for _ in range(10):
            self.stub.flush()

    def test_past_and_new_lines_are_printed_until_the_stream_ends(self) -> None:
        """``-f`` prints past and new lines, and reports when the service ends the stream."""
        self.controller.log("shop.example", "old")
        result = self.ood("log", "shop.example", "-f")
        texts = [line.split(maxsplit=3)[3] for line in result.out.splitlines()]
        self.assertEqual(texts, ["old", "new 0", "new 1", "new 2"])
        self.assertEqual(result.status, 1)
        self.assertIn("the log has ended", result.err)

    def test_all_apps_are_followed_without_an_app_name(self) -> None:
        """Without an app name, ``-f`` follows all apps."""
        self.successResultOf(self.controller.init("blog", {"cwd": "/srv/blog"}))
        self.controller.log("blog", "old")
        out = self.ood("log", "-f").out
        self.assertIn(" blog 0 out old\n", out)
        self.assertIn(" shop.example 0 out new 2\n", out)

    def test_following_an_unknown_app_fails_immediately(self) -> None:
        result = self.ood("log", "nobody", "-f")
        self.assertEqual(result.status, 1)
        self.assertIn("there is no app nobody", result.err)


class WaitTests(WaitingCase):
    """The progress line of a waiting command."""

    def test_progress_line_shows_activity_and_is_erased_at_the_end(self) -> None:
        """The progress line shows the activity and elapsed time, and is erased at the end."""
        self.controller.held = []
        result = self.ood("start", "shop.example", terminal=True)
        self.assertIn("starting shop.example … 1 s", result.err)
        self.assertTrue(result.err.endswith("\r\x1b[K"))
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_no_progress_is_shown_without_a_terminal(self) -> None:
        self.controller.held = []
        self.assertEqual(self.ood("start", "shop.example").err, "")


class RestartTests(WaitingCase):
    """The progress line of a restart."""

    def pass_time(self) -> None:
        for doing, count in (("watching worker 0 for 3 s", 0), ("replacing 7 workers", 1)):
            data = {"doing": doing, "done": count, "workers": 8}
            self.events.publish("restart", "", "shop.example", phase="progress", **data)
            self.events.publish("restart", "", "other", **{**data, "doing": "nothing"})
            self.stub.flush()
            self.clock.advance(0.5)

    def test_progress_comes_from_the_events_of_the_app(self) -> None:
        """Progress comes from the app's events, and the event stream closes with the command."""
        for _ in range(2):
            self.ood("deploy", "shop.example")
        for command in ("restart", "rollback"):
            self.controller.held = []
            result = self.ood(command, "shop.example", terminal=True)
            self.assertIn(": watching worker 0 for 3 s … 0 s", result.err)
            self.assertIn(": replacing 7 workers, 1 of 8 done … 1 s", result.err)
            self.assertNotIn("nothing", result.err)
            self.assertTrue(result.err.endswith("\r\x1b[K"))
            self.assertEqual(self.clock.getDelayedCalls(), [])
            self.assertEqual(len(self.api.streams), 0)

    def test_restart_proceeds_without_the_event_stream(self) -> None:
        """The restart proceeds even if the event stream is unavailable."""
        self.controller.held = []
        self.patch(ApiClient, "events", lambda *_: fail(UnavailableError("too many readers")))
        result = self.ood("restart", "shop.example", terminal=True)
        self.assertIn("restarting shop.example … 1 s", result.err)


class ErrorTests(CliCase):
    """Errors are one line with exit status 1. Usage errors have status 2."""

    def test_message_and_hint_of_the_api_are_printed(self) -> None:
        result = self.ood("start", "nobody")
        self.assertEqual((result.status, result.out), (1, ""))
        self.assertEqual(result.err, "ood: there is no app nobody\n  - apps: shop.example\n")

    def test_complete_error_is_printed_as_json(self) -> None:
        result = self.ood("start", "nobody", "--json")
        self.assertEqual(json.loads(result.err)["error"]["code"], "not_found")
        result = self.ood("config", "-s", "httpPort", "x", "--json")
        self.assertEqual(json.loads(result.err)["error"]["faults"][0]["key"], "httpPort")

    def test_last_log_lines_are_printed_before_the_error(self) -> None:
        """The app's last log lines are printed, escaped, before the error."""
        self.controller.failure = WorkerError("it died", "mend it", ("Syntax\x1b[2JError",))
        result = self.ood("start", "shop.example")
        self.assertEqual(result.err, "  | Syntax\\x1b[2JError\nood: it died\n  - mend it\n")
        self.assertEqual(result.status, 1)

    def test_rejected_token_is_reported_as_another_home(self) -> None:
        """A rejected token is reported as a service that belongs to another home."""
        self.token = "another"
        result = self.ood("status")
        self.assertEqual(result.status, 1)
        self.assertIn("doesn't belong to /home/of/ood", result.err)

    def test_mistyped_command_gets_a_suggestion(self) -> None:
        result = self.ood("sttus")
        self.assertEqual(result.status, 2)
        self.assertIn("did you mean: ood status", result.err)
        self.assertIn("did you mean: ood config", self.ood("help", "confg").err)
        self.assertEqual(self.ood("frobnicate").status, 2)
        self.assertEqual(self.ood("status", "--colour").status, 2)
        self.assertEqual(self.ood("start").status, 2)

    def test_internal_error_has_exit_status_1(self) -> None:
        """An internal error of the service is reported with exit status 1."""
        self.controller.failure = RuntimeError("x")
        result = self.ood("start", "shop.example")
        self.assertEqual(result.status, 1)
        self.assertIn("ood failed", result.err)
        self.flushLoggedErrors(RuntimeError)


class HelpTests(CliCase):
    def test_overview_lists_the_original_commands_in_order_of_use(self) -> None:
        names = ["init", "start", "stop", "restart", "scale", "status", "config", "log"]
        for line in ((), ("help",), ("--help",)):
            out = self.ood(*line).out
            positions = [out.index(f"\n  {name} ") for name in (*names, "install", "help")]
            self.assertEqual(positions, sorted(positions))

    def test_help_command_equals_help_option(self) -> None:
        """``ood help X`` is ``ood X --help``, with examples."""
        out = self.ood("help", "config").out
        self.assertEqual(out, self.ood("config", "--help").out)
        self.assertIn("ood config -a testapp -s cwd /home/test/testapp", out)
        self.assertIn("killTimeout", out)

    def test_version_option_prints_the_version(self) -> None:
        self.assertEqual(self.ood("--version").out, f"{__version__}\n")
