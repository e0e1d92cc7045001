"""The generated routes and response types, and commands against an older service."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.cli.connection import routes
from ood.cli.connection.client import ApiClient
from ood.cli.connection.requests import Request
from ood.cli.main import DONE
from tests.cli.generate import ALWAYS_SENT, generated
from tests.cli.support import CliCase
from tests.compat.surface import released_words


class GeneratedTests(SynchronousTestCase):
    def test_modules_match_the_api(self) -> None:
        stale = [path.name for path, text in generated().items() if path.read_text("utf-8") != text]
        self.assertEqual(stale, [], "run: python -m tests.cli.generate")

    def test_names_are_quoted_in_paths(self) -> None:
        self.assertEqual(routes.run_job("a b", "c/d?").path, "/apps/a%20b/cron/c%2Fd%3F/run")


class OlderServiceTests(CliCase):
    """A service that sends only the fields that the last release always has."""

    def setUp(self) -> None:
        super().setUp()
        always, ask = released_words(ALWAYS_SENT), ApiClient.ask

        async def ask_older(client: ApiClient, request: Request[Any], *args: Any, **kw: Any) -> Any:
            answer = await ask(client, request, *args, **kw)
            for name in ("App", "AppStatus", "DeathList"):
                if answer and always[name] <= answer.keys():
                    return {key: answer[key] for key in always[name]}
            return answer

        self.patch(ApiClient, "ask", ask_older)

    def test_commands_do_without_newer_fields(self) -> None:
        for line in (
            "init other.example --upstream http://127.0.0.1:9",
            "status shop.example",
            "why shop.example",
            "config -a shop.example -s env.VITE_TITLE Shop",
            "delete shop.example",
        ):
            result = self.ood(*line.split())
            self.assertEqual(result.status, DONE, f"{line}: {result.err}")
