"""Repositories with a front end and its server."""

from twisted.trial.unittest import SynchronousTestCase

from ood.detect import detection
from ood.detect.building.backends import api_variables
from ood.detect.building.facts import STAYS
from ood.detect.building.lettercase import corrected_imports
from ood.detect.core.project import Project
from tests.detect.support import Tree, package


def project(files):
    return Project(Tree(files))


class LayoutTests(SynchronousTestCase):
    PAGES = package(dev=["vite"], scripts={"build": "vite build"})
    SERVER = {"server/package.json": package("express", "pg"), "server/src/index.ts": "a.listen(1)"}

    def test_server_without_a_start_script_is_not_left_out(self) -> None:
        plan = detection.plan(Tree({"client/package.json": self.PAGES, **self.SERVER}))
        self.assertEqual((plan.directory, plan.frontend), ("server", "client"))

    def test_server_below_its_front_end_is_run_unless_the_site_has_done_without(self) -> None:
        files = Tree({"package.json": self.PAGES, "index.html": "", **self.SERVER})
        plan = detection.plan(files)
        self.assertEqual((plan.directory, plan.frontend), ("server", "."))
        self.assertEqual(detection.plan(files, {STAYS: "yes"}).directory, "")

    def test_imports_get_the_case_of_their_files(self) -> None:
        files = dict.fromkeys(("Models/User.ts", "src/a.js", "src/A.js", "src/App.css"), "")
        for written, wanted in (
            ("../models/user", "../Models/User"),
            ("../Models/user.js", "../Models/User.js"),
            ("./app.css", "./App.css"),
            ("./a", ""),
            ("./app", ""),
            ("../models/built", ""),
        ):
            found = dict(corrected_imports(project({**files, "src/b.tsx": f"import '{written}'"})))
            self.assertEqual(found, {"src/b.tsx": f"import '{wanted}'"} if wanted else {}, written)

    def test_variable_for_the_api_is_empty_if_another_file_adds_the_path(self) -> None:
        files = {"a.js": "import.meta.env.VITE_API_URL", "b.js": "fetch(API + '/api/users')"}
        self.assertEqual(api_variables(project(files)), {"VITE_API_URL": ""})
