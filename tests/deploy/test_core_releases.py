"""The pure parts of releases: names, sources, commands and reasons."""

import os
import subprocess
from datetime import datetime, timezone

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core import releases
from ood.deploy.core.releases import ArchiveSource, DirectorySource, GitSource, NpmSource
from ood.errors import OodError

moments = st.datetimes(datetime(2000, 1, 1), datetime(2099, 1, 1))


class NameTests(SynchronousTestCase):
    """Names sort by time, and are never paths."""

    @given(st.lists(moments))
    def test_later_release_has_a_greater_name_even_if_the_clock_goes_back(self, made):
        names = []
        for moment in made:
            names.append(releases.release_id(moment, names))
        self.assertTrue(all(map(releases.is_release_id, names)))
        self.assertEqual(names, sorted(set(names)))

    def test_suffix_is_incremented_within_a_second(self):
        """Within a second the suffix is incremented, and overflows into the seconds."""
        moment = datetime(2026, 12, 31, 23, 59, 59, 999_970, tzinfo=timezone.utc)
        one = releases.release_id(moment, ())
        two = releases.release_id(moment, (one,))
        three = releases.release_id(moment, (one, two))
        self.assertEqual((two, three), ("20261231-235959-ffff", "20270101-000000-0000"))

    def test_name_tells_the_beginning_to_the_millisecond(self):
        """Otherwise a file from the second before counts as written during the deployment."""
        moment = datetime(2026, 1, 2, 3, 4, 5, 750_000, tzinfo=timezone.utc)
        began = releases.build_start_ns(releases.release_id(moment, ()))
        self.assertEqual(began // 10**6, moment.timestamp() * 1000)

    def test_path_traversals_and_near_misses_are_not_release_ids(self):
        """Path traversals and near misses are not valid release ids."""
        name = releases.release_id(datetime(2026, 1, 2, 3, 4, 5, 500_000, tzinfo=timezone.utc), ())
        self.assertEqual(name, "20260102-030405-8000")
        for text in (
            "..",
            "",
            f"{name}/..",
            f"{name}.json",
            f"{name}\n",
            "cwd",
            "\u0662" + name[1:],
        ):
            self.assertFalse(releases.is_release_id(text), text)

    @given(st.sets(st.builds(releases.release_id, moments, st.just(()))), st.data())
    def test_current_and_newest_releases_are_kept(self, names, data):
        """Five releases are kept: the current one, however old, and the newest others."""
        current = data.draw(st.sampled_from(sorted(names))) if names else None
        gone = set(releases.releases_to_prune({*names, "x.json"}, current))
        kept = names - gone
        self.assertEqual(len(kept), min(len(names), releases.RELEASES_KEPT))
        self.assertTrue(current is None or current in kept)
        others = kept - {current}
        self.assertTrue(all(one < other for one in gone for other in others))


FORGE = "https://forge.example/me"


class SourceTests(SynchronousTestCase):
    """Parsing a source string."""

    def test_source_is_recognized_as_directory_repository_or_archive(self):
        """A source is recognized as a directory, a repository or an archive URL."""
        for text, ref, source in (
            ("/srv/site", None, DirectorySource("/srv/site")),
            ("/srv/site", "v1", GitSource("/srv/site", "v1")),
            ("/srv/site.git", None, GitSource("/srv/site.git", None)),
            (
                "https://example.com/a.tgz.git",
                "main",
                GitSource("https://example.com/a.tgz.git", "main"),
            ),
            ("git+ssh://git@example.com/x", None, GitSource("ssh://git@example.com/x", None)),
            ("git@example.com:me/x", "a/b", GitSource("git@example.com:me/x", "a/b")),
            ("/srv/site.tgz", None, DirectorySource("/srv/site.tgz")),  # file type is checked later
            (f"{FORGE}/site.git", None, GitSource(f"{FORGE}/site.git", None)),
            (f"{FORGE}/site", "v2", GitSource(f"{FORGE}/site", "v2")),
            (f"{FORGE}/site", None, ArchiveSource(f"{FORGE}/site", certain=False)),
            (f"git+{FORGE}/site", None, GitSource(f"{FORGE}/site", None)),
            *(
                (f"{FORGE}/{path}", None, ArchiveSource(f"{FORGE}/{path}"))
                for path in ("archive/refs/tags/v2.zip", "tarball/v2", "x.TGZ?token=1", "x.tar.xz")
            ),
        ):
            self.assertEqual(releases.parse_source(text, ref), source)

    def test_malformed_and_option_like_sources_are_refused(self):
        """Sources and refs that are empty, malformed, or could inject an option are refused."""
        for text, ref in (
            ("site", None), ("", None), ("ext::sh -c x", None), ("--upload-pack=x", None),
            ("/srv/x", "--upload-pack=x"), ("/srv/x", ""), ("/srv/x\n", None),
            ("-oProxyCommand=x@host:x", None),
        ):  # fmt: skip
            self.assertRaises(ValueError, releases.parse_source, text, ref)
        self.assertRaises(releases.RefError, releases.parse_source, "/srv/x", "main~1")

    @given(st.text(), st.none() | st.text(max_size=9))
    def test_no_input_becomes_an_argument_that_looks_like_an_option(self, text, ref):
        """Any input gives a source or a ValueError, and never an argument that looks like an
        option.
        """
        try:
            source = releases.parse_source(text, ref)
        except ValueError:
            return
        if isinstance(source, GitSource):
            _, remote, fetch, *_ = releases.fetch_commands(source, "/t")
            self.assertEqual(remote[remote.index("--") + 1 :][0], "origin")
            self.assertFalse(fetch[-1].startswith("-"))

    def test_credentials_in_a_url_are_masked_in_errors(self):
        for text, shown in (
            (
                "fetching https://me:secret@example.com/x now",
                "fetching https://***@example.com/x now",
            ),
            ("https://:se@cret@example.com/x", "https://***@example.com/x"),
            ("https://token@example.com/x and a@b.c", "https://***@example.com/x and a@b.c"),
            ("https://me:it's@example.com/x", "https://***@example.com/x"),
            ("no 'https://example.com/x?key=it's'.", "no 'https://example.com/x?***'."),
            ("ssh://git@example.com/x", "ssh://git@example.com/x"),
            ("postgres://me:secret@db/x", "postgres://me:***@db/x"),
            ("https://example.com:8443/x@y", "https://example.com:8443/x@y"),
        ):
            self.assertEqual(str(OodError(text)), shown)

    def test_secret_for_git(self):
        """git gets credentials only through the environment, never in the URL."""
        url = "https://me:s=cret%5Cn@example.com:81/a/x.git"
        commands = releases.fetch_commands(GitSource(url, None), "/t")
        self.assertIn("https://example.com:81/a/x.git", commands[1])
        asked = b"protocol=https\nhost=example.com:81\n\n"
        env = {"PATH": os.environ["PATH"], **releases.git_environment(url)}
        told = subprocess.check_output(["git", "credential", "fill"], input=asked, env=env)
        self.assertIn(b"username=me\npassword=s=cret\\n\n", told)
        self.assertEqual(releases.git_environment("https://example.com/x:y@z"), {})

    def test_npm_package_is_named_with_or_without_a_version(self):
        for text, ref, name, version in (
            ("npm:node-red", None, "node-red", ""),
            ("npm:node-red@4.0.2", None, "node-red", "4.0.2"),
            ("npm:@scope/app@next", None, "@scope/app", "next"),
            ("npm:node-red", "latest", "node-red", "latest"),
        ):
            self.assertEqual(releases.parse_source(text, ref), NpmSource(name, version))
        for text, ref in (("npm:", None), ("npm:../x", None), ("npm:a b", None), ("npm:a@1", "2")):
            self.assertRaises(ValueError, releases.parse_source, text, ref)


class InstallTests(SynchronousTestCase):
    """The environment of install commands."""

    def test_build_gets_app_variables_but_not_those_of_workers(self):
        """A build gets the app's own variables, but not those that only apply to workers."""
        worker = {"NODE_OPTIONS": "--require x", "PORT": "1", "NPM_TOKEN": "t", "CI": "0"}
        env = releases.build_environment(worker, "/cache")
        self.assertEqual((env["NPM_TOKEN"], env["CI"]), ("t", "0"))
        self.assertEqual(env["npm_config_cache"], "/cache/npm")
        self.assertFalse({"NODE_OPTIONS", "PORT"} & set(env))
        env = releases.build_environment({"LC_MESSAGES": "de_DE.UTF-8", "LANGUAGE": "de"}, "/cache")
        self.assertEqual((env["LC_MESSAGES"], env.get("LANGUAGE")), ("C", None))
        options = '--inspect=9229 --max-old-space-size=4096 -r "./a b.js" --import=x --no-warnings'
        env = releases.build_environment({"NODE_OPTIONS": options}, "/cache")
        self.assertEqual(env["NODE_OPTIONS"], "--max-old-space-size=4096 --no-warnings")
