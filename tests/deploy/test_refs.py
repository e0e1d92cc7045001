"""Choosing a tag or an npm version."""

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.refs import PackageListing, resolve_git, resolve_npm
from ood.errors import ReleaseError
from ood.model.deployment.pushes import Push, PushedRef
from ood.model.values import tags

TAGS = (
    *("v2.9.0", "v2.10.0", "v3.0.0-rc.1", "v3.0.0rc2", "v3.0.0-1", "v4-beta.1", "vscode-9.0.0"),
    *("2.5.3", "2.5.4", "2.6.0-beta.0", "20200101", "n8n@1.9.0", "@me/web@1.2.0+7"),
)
LISTING = [f"{number:040x}\trefs/tags/{tag}" for number, tag in enumerate(TAGS)]


class GitTests(SynchronousTestCase):
    def test_pattern_selects_the_highest_stable_tag(self):
        for pattern, tag in {
            "v*": "v2.10.0",
            "v*.*.*": "v2.10.0",
            "refs/tags/v2.9.*": "v2.9.0",
            "2.*": "2.5.4",
            "*.*": "2.5.4",
            "n8n@*": "n8n@1.9.0",
            "@me/web@*": "@me/web@1.2.0+7",
        }.items():
            self.assertEqual(resolve_git(pattern, LISTING).version, tag)

    def test_pattern_with_only_prereleases_is_refused_with_one_that_works(self):
        for pattern in ("v3*", "v3.0.*", "v4*"):
            error = self.assertRaises(ReleaseError, resolve_git, pattern, LISTING)
            self.assertIn("--ref 'v*'", error.hint)

    def test_star_stands_for_a_date_a_v_or_the_numbers_of_a_named_prerelease(self):
        for pattern, old, new, other in (
            ("release-*", "release-2026-11-30", "release-2026-12-01", "release-2027-01-01-test"),
            ("web-*", "web-v0.7.1", "web-v0.10.0", "web-admin-v1.0.0"),
            ("v*-rc.*", "v1.1.0-rc.9", "v1.1.0-rc.10", "v2.0.0-beta.1"),
        ):
            self.assertEqual(tags.highest(pattern, (old, new, other)), new)
            self.assertEqual((tags.is_higher(new, old), tags.is_higher(old, new)), (True, False))

    def test_stray_date_does_not_beat_versions(self):
        self.assertEqual(tags.highest("v*", ("v20190101", "v2.6.0")), "v2.6.0")
        self.assertEqual(tags.highest("v*", ("v20190101", "v20190202", "v0.1")), "v20190202")

    def test_hint_names_the_tags_nearest_to_the_pattern(self):
        self.assertIn(
            "'n8n@*'", self.assertRaises(ReleaseError, resolve_git, "n8n-*", LISTING).hint
        )

    def test_pinned_tag_is_compared_with_tags_of_its_prefix(self):
        resolved = resolve_git("2.5.3", LISTING)
        self.assertEqual((resolved.pinned, resolved.newer_than(resolved)), (True, "2.5.4"))

    def test_alias_of_the_latest_annotated_tag_has_nothing_newer(self):
        listing = [*LISTING, f"{'a' * 40}\trefs/tags/v2.10.0^{{}}", f"{'a' * 40}\trefs/tags/v2"]
        resolved = resolve_git("v2", listing)
        self.assertEqual(resolved.newer_than(resolved), "")

    def test_branch_named_like_a_version_is_not_pinned(self):
        resolved = resolve_git("2.4", [*LISTING, f"{'a' * 40}\trefs/heads/2.4"])
        self.assertEqual((resolved.pinned, resolved.version), (False, ""))

    def test_tags_of_several_packages_have_no_latest_release(self):
        self.assertEqual(tags.latest_release(["a@1.0.0", "b@2.0.0"]), "")

    def test_only_the_push_of_a_matching_stable_tag_is_followed(self):
        names = ("refs/tags/v2.0.0", "refs/tags/v3.0.0-rc.1", "refs/heads/v2", "refs/tags/2.0.0")
        push = Push(tuple(map(PushedRef, names)))
        self.assertEqual(push.followed_refs("v*"), [PushedRef(names[0])])


class NpmTests(SynchronousTestCase):
    def test_versions_ranges_and_tags_resolve_as_in_npm(self):
        versions = ("1.9.0", "1.10.0", "1.11.0-rc.1", "2.0.0", "2.1.0")
        named = {"latest": "2.0.0", "next": "2.1.0"}
        listing = PackageListing(dict.fromkeys(versions), named)
        for wanted, expected in {
            "^1.11.0-rc.0": ("1.11.0-rc.1", "1.11.0-rc.1"),
            "": ("2.0.0", "2.0.0"),
            "^1": ("1.10.0", "1.10.0"),
            "2.*": ("2.0.0", "2.0.0"),
            "next": ("2.1.0", "2.1.0"),
            "1.9.0": ("1.9.0", "2.0.0"),
        }.items():
            resolved = resolve_npm(wanted, listing)
            self.assertEqual((resolved.version, resolved.latest), expected)

    def test_channel_stays_in_its_major_version_and_offers_no_beta(self):
        versions = ("1.8.0", "1.8.1", "1.9.0", "1.9.1", "2.0.0", "2.0.1", "2.1.0", "3.0.0")
        listing = PackageListing(dict.fromkeys(versions), {"latest": "3.0.0", "stable": "2.0.1"})
        for wanted, deployed, candidates, major in (
            ("", "", "2.0.1 1.9.1 1.8.1", ""),
            ("", "1.8.0", "1.9.1 1.8.1 1.8.0", "2.0.1"),
            ("2.*", "1.8.0", "2.0.1", ""),
            ("", "3.0.0", "3.0.0", ""),
        ):
            resolved = resolve_npm(wanted, listing, "stable", deployed)
            self.assertEqual([each.version for each in resolved.candidates], candidates.split())
            self.assertEqual((resolved.version, resolved.major), (candidates[:5], major))
        self.assertRaises(ReleaseError, resolve_npm, "3.*", listing, "stable")
        self.assertRaises(ReleaseError, resolve_npm, "", listing, "stabel")
