"""The rule ``blockCrawlers``."""

from __future__ import annotations

from crawleruseragents import CRAWLER_USER_AGENTS_DATA

from ood.errors import InvalidError
from ood.proxy.core.localreply import LocalReply
from ood.traffic.routes.clients import crawler_name
from ood.traffic.routes.crawler_spellings import resolve_crawlers
from tests.proxy.rules.test_app_rules import SiteTestCase
from tests.support.crawler import BROWSER, GPTBOT

CLAUDE = "Mozilla/5.0 (compatible; ClaudeBot/1.0)"
KANGAROO = "Mozilla/5.0 (compatible; Kangaroo Bot/1.0)"
AGENTS = (GPTBOT, CLAUDE, KANGAROO, "Googlebot/2.1", BROWSER, "curl/8.0", "")


class BlockCrawlersTests(SiteTestCase):
    def blocked(self, path: str = "/") -> list[str]:
        verdicts = {agent: self.decide(path, f"User-Agent: {agent}\r\n") for agent in AGENTS}
        return [agent for agent, verdict in verdicts.items() if isinstance(verdict, LocalReply)]

    def test_only_the_named_crawlers_are_blocked(self) -> None:
        self.site(blockCrawlers="gptbot, Kangaroo Bot")
        self.assertEqual(self.blocked(), [GPTBOT, KANGAROO])

    def test_ai_crawlers_may_read_only_robots_txt(self) -> None:
        self.site(blockCrawlers="ai")
        self.assertEqual(self.blocked("/robots.txt"), [])
        self.assertEqual(self.blocked("/robots.txt/../shop"), [GPTBOT, CLAUDE, KANGAROO])

    def test_block_applies_through_the_route_of_another_app(self) -> None:
        self.site("api", blockCrawlers="GPTBot")
        self.set("site", {"routes./api": "api"})
        self.assertEqual((self.blocked(), self.blocked("/api/1")), ([], [GPTBOT]))

    def test_every_name_that_ood_shows_is_accepted_but_a_typo_is_not(self) -> None:
        agents = (agent for crawler in CRAWLER_USER_AGENTS_DATA for agent in crawler["instances"])
        for name in {"AI", *filter(None, map(crawler_name, agents))}:
            self.assertEqual(resolve_crawlers([name]), (name,))
        for name in ("GTPBot", "GPTBot bot", "bot", "curl", "Mozilla", ""):
            self.assertRaises(InvalidError, resolve_crawlers, [name])

    def test_ordinary_spelling_blocks_its_crawler(self) -> None:
        self.site()
        for spelling, product in {
            "ahrefs": "AhrefsBot/7.0",
            "YandexBot": "YandexBot/3.0; +http://yandex.com/bots",
            "Semrush": "SemrushBot/7~bl",
            "Claude": "ClaudeBot/1.0",
            "ChatGPT": "ChatGPT-User/1.0",
            "GPTBot AhrefsBot": "AhrefsBot/7.0",
        }.items():
            self.set("site", {"blockCrawlers": resolve_crawlers([spelling])})
            verdict = self.decide("/", f"User-Agent: Mozilla/5.0 (compatible; {product})\r\n")
            self.assertIsInstance(verdict, LocalReply, spelling)

    def test_unknown_name_that_is_already_stored_may_stay(self) -> None:
        self.assertEqual(resolve_crawlers(["bot", "ai"], stored=["bot"]), ("bot", "ai"))
