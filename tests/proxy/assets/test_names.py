"""Which files count as hashed."""

from __future__ import annotations

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.core.assets.names import is_hashed, select_hashed
from ood.proxy.core.assets.releases import url_paths
from ood.proxysupervisor.assets.hashed_files import find_program_assets, find_static_assets

HASHED = (
    "_next/static/chunks/app/[slug]/page-1a2b3c4d5e6f7a8b.js",
    "_next/static/chunks/0a~b.c_d.js",
    "_next/static/Xy1/_buildManifest.js",
    "shop/_app/immutable/nodes/2.Bq7xKpLm.js",
    "_nuxt/Bq7xKpLm.js",
    "assets/account-Bq7x_-Lm.js",
    "assets/index-Dabcdefg.js",
    "static/js/787.1a2b3c4d.chunk.js",
    "chunk-ABCD2345.js",
)
MADE_BY_HAND = (
    "assets/app-settings.js",
    "assets/index-redesign.js",
    "assets/app-MyWidget.js",
    "assets/jquery-20240101.js",
    "assets/logo-dark-red.png",
    "assets/Inter-SemiBold.woff2",
    "assets/photo-IMG_1234.jpg",
    "assets/report-20240101.pdf",
    "invoices/invoice-1a2b3c4d.pdf",
)
NEVER = (
    "_nuxt/builds/latest.json",
    "_next/static/chunks/a.js.map",
    "_next/static/.env",
    "_next/static/.git/a.js",
    "_astro/page.html",
)


class NameTests(SynchronousTestCase):
    def test_names_of_bundlers_are_hashed(self) -> None:
        self.assertEqual([], [path for path in HASHED if not is_hashed(path)])

    def test_names_of_people_pages_maps_and_hidden_files_are_not(self) -> None:
        self.assertEqual([], select_hashed((*MADE_BY_HAND, *NEVER)))

    def test_doubtful_script_counts_beside_a_certain_one(self) -> None:
        bundled = ["assets/index-Bq7xKpLm.js", "assets/a-abcd_efg.js", "assets/a-Bq7xKpLm.png"]
        others = [path for path in MADE_BY_HAND if not path.endswith(".js")]
        self.assertEqual(bundled, select_hashed([*bundled, *others, *NEVER]))

    def test_plain_word_is_no_hash_even_beside_one(self) -> None:
        bundled = ["assets/index-Bq7xKpLm.js"]
        own = ["assets/app-settings.js", "assets/owl.carousel.min.js", "assets/my-layout01.css"]
        self.assertEqual(bundled, select_hashed([*bundled, *own]))


class FindingTests(SynchronousTestCase):
    def release(self, *paths: str) -> Path:
        directory = Path(self.mktemp()).absolute()
        for path in paths:
            (directory / path).parent.mkdir(parents=True, exist_ok=True)
            (directory / path).write_text('{"config": {"basePath": "/shop"}}')
        return directory

    def test_links_and_copies_of_the_projects_files_are_left_out(self) -> None:
        own, built = "assets/own-Bq7xKpLm.js", "assets/index-Bq7xKpLm.js"
        release = self.release(f"public/{own}", f"dist/{own}", f"dist/{built}")
        (release / "dist/assets/link-Bq7xKpLm.js").symlink_to(release / "dist" / built)
        (release / "dist/static").symlink_to("assets")
        found = find_static_assets(f"{release}/dist", str(release))
        self.assertEqual({f"/{built}"}, url_paths(tree.files for tree in found))

    def test_files_of_frameworks_are_found_at_their_urls(self) -> None:
        release = self.release(
            ".next/required-server-files.json",
            ".next/static/chunks/app/server/a.js",
            ".output/public/_nuxt/a.js",
            "build/client/_app/immutable/a.js",
            "build/server/assets/a-Bq7xKpLm.js",
            "node_modules/a/dist/assets/a-Bq7xKpLm.js",
        )
        self.assertEqual(
            {"/shop/_next/static/chunks/app/server/a.js", "/_nuxt/a.js", "/_app/immutable/a.js"},
            url_paths(tree.files for tree in find_program_assets(str(release))),
        )
