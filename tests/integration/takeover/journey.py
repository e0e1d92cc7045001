"""From PM2 and nginx to ood and back. ``test_journey.py`` runs this in a container."""

from __future__ import annotations

import json
from pathlib import Path

from tests.integration.takeover.server import MANIFEST, SITE, TUTORIAL
from tests.support.container import GIVEN
from tests.support.guest import prepare, run, visitors
from tests.support.http import get
from tests.support.load import SERVER
from tests.support.ood import wait_until

HOST = "shop.example"
SHOP = Path("/home/deploy/shop")


def as_deploy(script: str) -> str:
    return run("runuser", "-l", "deploy", "-c", f"set -e; {script}")


def assert_served_by(manager: str, proxy: str) -> None:
    in_pm2 = [app["name"] for app in json.loads(as_deploy("pm2 jlist"))]
    assert in_pm2 == (["shop"] if manager == "pm2" else []), in_pm2
    holders = run("ss", "-Hltnp", "sport = :80")
    assert {name for name in ("nginx", "ood") if f'"{name}' in holders} == {proxy}, holders
    assert get(80, HOST, "/admin").status == 403


def set_up_server() -> None:
    run("ln", "-sf", f"{GIVEN}/node", f"{GIVEN}/node_modules/pm2/bin/pm2", "/usr/local/bin")
    run("useradd", "-m", "-s", "/bin/bash", "deploy")
    SHOP.mkdir()
    (SHOP / "server.js").write_text(SERVER)
    (SHOP / "package.json").write_text(MANIFEST)
    run("chown", "-R", "deploy:", str(SHOP))
    as_deploy("cd shop; PORT=3000 pm2 start server.js --name shop; pm2 save")
    site = SITE.format(name="shop", upstream="localhost:3000", directives=TUTORIAL)
    Path("/etc/nginx/sites-enabled/shop").write_text(site)
    Path("/var/log/nginx").mkdir()
    run("systemctl", "enable", "--now", "nginx")
    wait_until(lambda: get(80, HOST).status == 200, "the shop answers")


def install() -> None:
    output = run("dpkg", "--install", f"{GIVEN}/ood.deb")
    assert "ood takeover all" in output, output
    assert_served_by("pm2", "nginx")


def take_over() -> None:
    with visitors(HOST, 0, 3):
        run("ood", "takeover", "all", "--yes")
        assert_served_by("ood", "nginx")
        run("ood", "takeover", "--nginx", "--yes")
    assert_served_by("ood", "ood")


def give_back() -> None:
    with visitors(HOST, 0, 3):
        run("ood", "takeover", "--nginx", "--undo", "--yes")
        run("ood", "takeover", "--undo", "shop", "--yes")
    assert_served_by("pm2", "nginx")


STEPS = (prepare, set_up_server, install, take_over, give_back)

if __name__ == "__main__":
    for step in STEPS:
        step()
        print(step.__name__, flush=True)
