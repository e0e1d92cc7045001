"""A stored setting that the system no longer supports is one app's problem, never the service's."""

from __future__ import annotations

import json
import shutil
from importlib.resources import files

from tests.integration.backups.test_restore import RestoreCase
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_port

ZONE = "Atlantis"
GONE = "/nonexistent/file"
JOB = ("cron", "add", "shop", "0 4 * * *", "--name", "report", "--timezone")
APP_SETTINGS = {
    "user": "no-such-user",
    "group": "no-such-group",
    "interpreter": "no-such-program",
    "cwd": GONE,
    "clientCa": GONE,
    "redirectsFile": GONE,
}
SERVICE_SETTINGS = {
    "errorPages": {"503": GONE},
    "acmeCaFile": GONE,
    "acmeDnsHook": [GONE],
    "notify": [{"command": [GONE]}],
}


def affected(service: RunningOod) -> set[str]:
    return {app for problem in service.json("problems")["problems"] for app in problem["apps"]}


class ChangedSystemTests(RestoreCase):
    def assert_serves(self, service: RunningOod) -> None:
        wait_until(lambda: get(service.http_port, "shop.localhost").body == b"old", "shop answers")
        service.ood("config", "-a", "shop", "-s", "env.CHANGED", "yes")

    def assert_zone_is_reported_and_kept(self, service: RunningOod) -> None:
        self.assert_serves(service)
        wait_until(lambda: ZONE in service.run("problems").stdout, "the zone is reported")
        self.assertIn(ZONE, (service.home / "config.json").read_text())

    def test_app_with_a_removed_time_zone_comes_back_after_a_reboot_and_a_restore(self) -> None:
        old, zones = self.old, self.old.directory / "zones"
        zones.mkdir()
        (zones / ZONE).write_bytes(files("tzdata.zoneinfo").joinpath("UTC").read_bytes())
        self.site("shop")
        self.assertIn("not a known time zone", old.run(*JOB, ZONE, "true").stderr)
        old.stop()
        old.environment["PYTHONTZPATH"] = str(zones)
        old.start()
        old.ood(*JOB, ZONE, "true")
        self.back_up()
        old.stop()
        shutil.rmtree(zones)

        old.start()
        self.assert_zone_is_reported_and_kept(old)
        old.ood(*JOB, "US/Eastern", "true")  # only ood's own database has it
        wait_until(lambda: not affected(old), "the problem is resolved")
        old.stop()
        shutil.rmtree(old.directory / "shop")

        new = self.machine()
        new.ood(*self.from_backup())
        self.assert_zone_is_reported_and_kept(new)

    def test_missing_users_programs_and_files_affect_only_their_apps(self) -> None:
        service, path = self.old, self.old.home / "config.json"
        self.site("shop")
        service.stop()
        document = json.loads(path.read_text())
        document.setdefault("settings", {}).update(SERVICE_SETTINGS)
        paths = dict.fromkeys(("cert", "key", "clientCa"), GONE)
        document["settings"]["apiTls"] = {"address": f"127.0.0.1:{free_port()}", **paths}
        for key, value in APP_SETTINGS.items():
            changes = {"port": free_port(), key: value}
            document["apps"][key.lower()] = document["apps"]["shop"] | changes
        for stored in (path, service.home / "versions/working.json"):
            stored.write_text(json.dumps(document))
        service.start()
        self.assert_serves(service)
        broken = {key.lower() for key in APP_SETTINGS}
        wait_until(lambda: affected(service) == broken, "each of these apps has a problem")
        self.assertIn(f"apiTls: cert {GONE}", service.run("problems").stdout)
