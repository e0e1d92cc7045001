"""Reading restic's errors; ``tests.integration.backups.test_servers`` provokes real ones."""

from __future__ import annotations

import json

from twisted.trial.unittest import SynchronousTestCase

from ood.backups.diagnosis import diagnose_restic_failure, diagnose_stall, is_retrying_in_vain
from ood.backups.errors import BackupError, NoRepositoryError
from ood.model.data.backups import REPOSITORY
from ood.system.command_result import CommandResult

OPENING = (
    "Fatal: unable to open config file: Stat: {}\nIs there a repository at the following location?"
)
RETRY = "{} returned error, retrying after 1.2s: {}"


def diagnose(*lines: str, repository: str = "s3:example/bucket") -> BackupError:
    return diagnose_restic_failure(CommandResult(status=1, lines=lines), repository)


def in_each_format(cause: str) -> list[BackupError]:
    fatal = OPENING.format(cause)
    return [
        diagnose(*fatal.splitlines()),
        diagnose(json.dumps({"message_type": "exit_error", "code": 1, "message": fatal})),
        diagnose(RETRY.format("Stat(<config/>)", cause)),
    ]


class DiagnosisTests(SynchronousTestCase):
    def test_missing_bucket_is_a_missing_repository(self) -> None:
        for error in in_each_format("The specified bucket does not exist"):
            self.assertIsInstance(error, NoRepositoryError)

    def test_unknown_access_key_is_not(self) -> None:
        cause = "The AWS Access Key Id you provided does not exist in our records."
        for error in in_each_format(cause):
            self.assertIn(cause, error.message)
            self.assertIn(".aws/credentials", error.hint)

    def test_name_of_the_repository_is_not_taken_for_a_cause(self) -> None:
        self.assertEqual(diagnose("Fatal: odd /mnt/rclone", repository="/mnt/rclone").hint, "")

    def test_transient_error_is_retried_and_then_forgotten(self) -> None:
        retry = RETRY.format("Save(<data/1a>)", "i/o timeout")
        self.assertFalse(is_retrying_in_vain([retry]))
        self.assertIn("i/o timeout", diagnose_stall([retry], "/mnt", 60).message)
        recovery = "Save(<data/1a>) operation successful after 1 retries"
        self.assertIs(type(diagnose(retry, recovery, "Fatal: odd")), BackupError)

    def test_errors_show_no_password(self) -> None:
        for error in in_each_format('Head "https://ann:secret@nas/config": EOF'):
            self.assertNotIn("secret", str(error))
        for login in ("ann:secret", "ann:1/secret"):
            refusal = self.assertRaises(ValueError, REPOSITORY.parse, f"rest:https://{login}@nas/a")
            self.assertNotIn("secret", str(refusal))

    def test_remedy_for_a_refused_ssh_key_names_the_server(self) -> None:
        refusal = "subprocess ssh: Permission denied (publickey)."
        error = diagnose(refusal, repository="sftp://ann@nas.example:2222/ood")
        self.assertEqual(error.remedies[0].command, "sudo ssh-copy-id -p 2222 ann@nas.example")
