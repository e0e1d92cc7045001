"""Which release a part gets when its site is rolled back."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.control.deploying.rollback_target import matching_component_release
from ood.model.deployment.release import Release


def releases(*names: str, current: str = "") -> list[Release]:
    """Return releases, newest first; each name is a digit for its time, and its sources."""
    return [
        Release(name=name, time=name[0], source="", digest=name[1:], current=name == current)
        for name in reversed(names)
    ]


class MatchingReleaseTests(SynchronousTestCase):
    def test_part_returns_to_the_release_of_the_same_update(self) -> None:
        site = releases("2old", "4new", current="2old")
        self.assertEqual(matching_component_release(site, releases("1old", "3new")), "1old")

    def test_part_keeps_a_fix_that_it_got_between_two_updates(self) -> None:
        for later in ("new", "old"):
            site = releases("2old", f"5{later}", current="2old")
            self.assertEqual(
                matching_component_release(site, releases("1old", "3old", f"4{later}")), "3old"
            )

    def test_fix_of_both_is_undone_in_both(self) -> None:
        site = releases("2old", "4old", current="2old")
        self.assertEqual(matching_component_release(site, releases("1old", "3old")), "1old")

    def test_part_keeps_its_fix_beside_the_newest_release_of_its_site(self) -> None:
        site = releases("2old", current="2old")
        self.assertEqual(matching_component_release(site, releases("1old", "3old", "4new")), "3old")

    def test_site_in_its_own_directory_has_no_match(self) -> None:
        self.assertIsNone(matching_component_release(releases("2old"), releases("1old")))
