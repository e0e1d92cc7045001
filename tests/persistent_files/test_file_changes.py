"""Which of the files that an app wrote into its release are carried over to the next."""

from __future__ import annotations

from unittest import TestCase

from ood.persistent_files.core.file_changes import classify_changes, outermost_paths

RELEASE = dict.fromkeys(
    (
        "server.js",
        "package-lock.json",
        "db.json",
        "public/logo.png",
        "public/user/default/face.png",
        "prisma/schema.prisma",
        "uploads/.gitkeep",
    ),
    (1, 1),
)


class WrittenTests(TestCase):
    def test_new_directory_is_shared_whole_and_new_file_alone(self) -> None:
        """A new directory is shared as a whole; in an existing directory, only the file is."""
        for path, shared in (
            ("uploads/2026/a.png", "uploads"),
            ("data/site.sqlite", "data"),
            ("dist/uploads/a.png", "dist/uploads"),
            (".node-red/flows.json", ".node-red"),
            ("prisma/dev.db", "prisma/dev.db"),
            ("public/banner.png", "public/banner.png"),
            ("db.json", "db.json"),
            ("public/page.html", "public/page.html"),
        ):
            found = classify_changes(RELEASE, {**RELEASE, path: (2, 2)})
            self.assertEqual((found.persistent, found.along), ((shared,), ()), path)

    def test_code_build_output_and_temporary_files_are_left_behind(self) -> None:
        """Code, build output and temporary files are not carried over."""
        for path in (
            "server.js",
            "package-lock.json",
            ".next/cache/x",
            "dist/server.js",
            "app.pid",
            "data.db-wal",
        ):
            self.assertEqual(
                classify_changes(RELEASE, {**RELEASE, path: (2, 2)}).persistent, (), path
            )

    def test_many_between_others(self) -> None:
        """Hundreds of files among the release's own are carried along, not listed as shared."""
        pictures = {f"public/user/{number}/face.png": (2, 2) for number in range(300)}
        found = classify_changes(RELEASE, {**RELEASE, **pictures, "db.json": (2, 2)})
        self.assertEqual((found.persistent, set(found.along)), (("db.json",), set(pictures)))

    def test_paths_inside_a_shared_directory_are_dropped(self) -> None:
        paths = ("data/x.db", "data/", "database", "a/b")
        self.assertEqual(outermost_paths(paths), ("data/", "database", "a/b"))
