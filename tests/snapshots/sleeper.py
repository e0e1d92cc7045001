"""Work for a child process, which has to import it."""

import subprocess


def run_sleep(*_: object) -> None:
    subprocess.run(["sleep", "300"], check=True)
