"""Every operation says which machine of a cluster carries it out."""

from __future__ import annotations

import inspect

from twisted.trial.unittest import SynchronousTestCase

from ood.api.operation import Operation, Role, RunsOn, operation
from ood.api.operations import GROUPS, OPERATIONS

STAYING = {RunsOn.THIS, RunsOn.ANY, RunsOn.ALL}
WITHOUT_THE_SITES_MACHINE = {
    "get_app_config": "reads the document",
    "list_app_changes": "the machines share the history",
    "undo_app_change": "checks the caller here, and passes on a change that needs the files",
    "maintain_app": "changes the document",
    "get_push_hook": "the machines share the secret",
    "get_database_program": "the client runs here, and reaches the database through the tunnel",
    "dump_database": "the same, and the browser downloads from here",
    "download_file": "the browser downloads from here, so the error names the app's machine",
    "keep_standby_copy": "the administrator chooses a copy by running it there",
    "export_app": "the file is written here, so the error names the app's machine",
    "import_app": "the file is here, and the new app runs where its data is",
    "move_app": "is refused in a cluster",
    "rename_app": "is refused in a cluster",
    "continue_move": "is refused in a cluster",
}
"""Operations on a site that one machine carries out wherever the site is, with the reason."""


class PlaceTests(SynchronousTestCase):
    def test_operation_without_a_place_cannot_be_declared(self) -> None:
        self.assertRaises(TypeError, operation, "POST /apps/{app}/polish")
        self.assertRaises(TypeError, Operation, "polish", "POST /apps/{app}/polish", "Polish.")

    def test_operation_on_a_site_goes_there_or_has_a_reason(self) -> None:
        on_sites = [found for found in OPERATIONS if "{app}" in found.path]
        staying = {found.name for found in on_sites if found.place in {RunsOn.THIS, RunsOn.ANY}}
        self.assertEqual(staying, {*WITHOUT_THE_SITES_MACHINE})

    def test_operation_that_is_passed_on_names_its_site(self) -> None:
        for found in (found for found in OPERATIONS if found.place not in STAYING):
            is_named = "{app}" in found.path or found.apps or found.place is RunsOn.NEW_APP
            self.assertTrue(is_named, found.name)
            self.assertEqual("{engine}" in found.path, found.place is RunsOn.DATABASE, found.name)

    def test_app_can_be_made_private_without_its_machine(self) -> None:
        (change,) = (found for found in OPERATIONS if found.name == "change_app")
        for value in (True, "true", "nonsense", False, "false", None):
            expected = ["a"] if value in {False, "false", None} else []
            self.assertEqual(change.apps("a", {"private": value}), expected)

    def test_answer_from_another_machine_does_not_depend_on_the_role(self) -> None:
        """The other machine gives a member what it gives an administrator."""
        for group in GROUPS:
            for found in group.operations():
                if found.role < Role.ADMIN and found.place not in {*STAYING, RunsOn.DATA_OR_ANY}:
                    source = inspect.getsource(getattr(group, found.name))
                    self.assertNotIn("requester", source, found.name)
