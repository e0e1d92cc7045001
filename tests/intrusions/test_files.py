"""New executables among a site's files."""

from __future__ import annotations

import os
from pathlib import Path

from ood.intrusions import files
from ood.model.document import Document
from tests.intrusions.support import PROGRAM, SCRIPT, SiteCase, write


class NewExecutableTests(SiteCase):
    def test_executable_is_told_once_wherever_the_site_writes(self) -> None:
        self.start()
        write(self.data / "uploads/.x/kworker")
        write(self.release / "public/run", SCRIPT + b"true")
        temporary = write(self.files / "tmp/x.sh", b"true")
        expected = ["uploads/.x/kworker", "public/run", str(temporary)]
        self.assertCountEqual(self.look(), expected)
        os.utime(temporary)
        self.assertCountEqual(self.look(), expected)
        self.assertEqual([event.kind for event in self.events], ["security"] * 3)

    def test_file_counts_from_when_it_gets_its_execute_bit(self) -> None:
        self.start()
        upload = write(self.data / "upload", mode=0o644)
        self.assertEqual(self.look(), [])
        upload.chmod(0o700)
        self.assertEqual(self.look(), ["upload"])

    def test_ordinary_files_raise_no_alarm(self) -> None:
        self.start()
        write(self.data / "from-a-zip/photo.jpg", b"\xff\xd8\xff", 0o777)
        write(self.data / "wiki/.git/hooks/pre-commit.sample", SCRIPT)
        write(self.data / "plugins/node_modules/@scope/plugin/bin/cli.js", SCRIPT)
        write(self.data / "engines/libquery.so.node")
        (self.data / "shell").symlink_to("/bin/sh")
        (self.data / "programs").symlink_to("/bin")
        os.mkfifo(self.data / "pipe", 0o777)
        os.link(self.release / "bin/www", self.home / "copy")
        self.assertEqual(self.look(), [])

    def test_cache_of_packages_is_no_hiding_place(self) -> None:
        self.start()
        write(self.release / "node_modules/.cache/kworker")
        self.assertEqual(self.look(), ["node_modules/.cache/kworker"])

    def test_changed_script_of_the_release_is_told(self) -> None:
        self.start()
        write(self.release / "bin/www", SCRIPT + b"more")
        self.assertEqual(self.look(), ["bin/www"])

    def test_executable_from_before_the_watch_is_not_new_even_if_it_moves(self) -> None:
        tool = write(self.data / "tool")
        self.start()
        (self.data / "bin").mkdir()
        tool.rename(self.data / "bin/tool")
        self.assertEqual(self.look(), [])

    def test_backdated_executable_from_while_ood_was_stopped_is_told(self) -> None:
        self.start()
        self.successResultOf(self.intrusions.stopService())
        os.utime(write(self.data / "kworker"), (0, 0))
        self.start()
        self.assertEqual(self.look(), ["kworker"])

    def test_renamed_and_replaced_directories_stay_watched(self) -> None:
        (self.data / "old/inner").mkdir(parents=True)
        self.start()
        (self.data / "old").rename(self.data / "new")
        self.look()
        write(self.data / "new/inner/first")
        self.look()
        self.data.rename(self.files / "replaced")
        self.data.mkdir()
        self.look()
        write(self.data / "second", SCRIPT)
        self.assertEqual(self.look(), ["new/inner/first", "second"])

    def test_only_compiled_programs_count_in_an_own_directory(self) -> None:
        project = write(self.home / "project/deploy.sh", SCRIPT).parent
        self.start(release=None, cwd=str(project))
        write(project / "deploy.sh", SCRIPT + b"edited")
        self.assertEqual(self.look(), [])
        write(project / "kworker")
        self.assertEqual(self.look(), [str(project / "kworker")])

    def test_hostile_name_is_escaped_and_stored(self) -> None:
        self.start()
        write(self.data / os.fsdecode(b"\x1b[2J\n\xff"))
        self.look()
        self.start()
        [finding] = self.intrusions.findings("shop")
        self.assertTrue(finding.cause.isprintable(), finding.cause)

    def test_many_executables_take_few_lines_and_notifications(self) -> None:
        self.start()
        for number in range(50):
            write(self.data / f"tool{number}", PROGRAM + b"%d" % number)
        self.assertEqual((len(self.look()), len(self.events)), (4, 3))


class DismissalTests(SiteCase):
    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.program = write(self.data / "kworker")
        self.look()

    def test_sign_outlasts_its_file_and_the_service(self) -> None:
        self.program.unlink()
        self.look()
        self.start()
        self.assertEqual(self.look(), ["kworker"])

    def test_dismissed_program_is_told_again_only_if_it_comes_back(self) -> None:
        self.dismiss()
        self.start()
        self.assertEqual(self.look(), [])
        self.program.unlink()
        self.look()
        write(self.program)
        self.assertEqual(self.look(), ["kworker"])

    def test_expected_program_may_update_itself(self) -> None:
        self.dismiss(expected=True)
        write(self.program, PROGRAM + b"2")
        write(self.data / "other", SCRIPT)
        self.assertEqual(self.look(), ["other"])

    def test_new_site_of_the_same_name_inherits_no_signs(self) -> None:
        self.intrusions.converge(Document())
        self.let_file_time_pass()
        self.configure()
        self.assertEqual(self.look(), [])


class BuildTests(SiteCase):
    def build(self, *downloads: Path) -> str:
        async def build() -> None:
            async with self.intrusions.during_build("shop", notes.append):
                self.let_file_time_pass()
                for download in downloads:
                    write(download, SCRIPT)

        notes: list[str] = []
        self.run_now(build())
        return "".join(notes)

    def test_download_of_a_build_is_named_once_and_raises_no_alarm(self) -> None:
        self.start()
        self.assertIn(".cache/engine", self.build(self.data / ".cache/engine"))
        self.assertEqual((self.build(), self.look()), ("", []))

    def test_each_update_names_what_the_site_has_written(self) -> None:
        write(self.data / "earlier", SCRIPT)
        self.start()
        write(self.data / "uploads/kworker")
        for _ in range(2):
            self.assertRegex(self.build(), "earlier, .*uploads/kworker")
        self.assertEqual(self.look(), ["uploads/kworker"])


class LargeSiteTests(SiteCase):
    def setUp(self) -> None:
        super().setUp()
        self.patch(files, "ENTRIES_PER_LOOK", 100)
        self.patch(files, "ENTRIES_PER_TURN", 10)
        for number in range(1000):
            write(self.data / f"uploads/{number % 10}/{number}.jpg", b"", 0o644)

    def test_new_executable_is_told_long_before_the_first_sweep_ends(self) -> None:
        self.start()
        for shard in "09":
            write(self.data / f"uploads/{shard}/kworker", PROGRAM + shard.encode())
        self.assertCountEqual(self.look(), ["uploads/0/kworker", "uploads/9/kworker"])

    def test_unchanged_site_is_not_read_again(self) -> None:
        self.start()
        for _ in range(20):
            self.look()
        self.patch(os, "scandir", None)
        self.clock.advance(2 * files.SWEEP_SECONDS)
        self.assertEqual((self.look(), self.flushLoggedErrors()), ([], []))

    def test_directories_beyond_the_limit_are_swept(self) -> None:
        self.patch(files, "WATCHES_MAX", 2)
        self.start()
        for _ in range(20):
            self.look()
        write(self.data / "uploads/5/kworker")
        self.assertEqual(self.look(), [])
        self.clock.advance(files.SWEEP_SECONDS)
        self.assertEqual([self.look() for _ in range(20)][-1], ["uploads/5/kworker"])

    def test_executable_is_found_after_the_kernel_has_lost_events(self) -> None:
        self.start()
        for _ in range(20):
            self.look()
        queued_max = int(Path("/proc/sys/fs/inotify/max_queued_events").read_text())
        for number in range(queued_max + 1):
            os.utime(f"{self.data}/uploads/{number % 2}/{number % 2}.jpg")
        write(self.data / "uploads/5/kworker")
        self.assertEqual([self.look() for _ in range(20)][-1], ["uploads/5/kworker"])
