"""Which of nginx's sites lead to an app, and whether they have rules to lose."""

from __future__ import annotations

from pathlib import Path

import crossplane
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.takeover.nginx.config import read_config
from ood.cli.takeover.nginx.core.fronts import front_of, servers_for
from ood.store.surroundings import Front

PASS = "proxy_pass http://127.0.0.1:3000;"
WHOLE = f"location / {{ {PASS} }}"


class FrontTests(SynchronousTestCase):
    def front(self, server: str, http: str = "") -> Front | None:
        file = Path(self.mktemp()).absolute()
        file.write_text(f"http {{ {http} server {{ {server} }} }}")
        return front_of(servers_for(read_config(str(file)), [3000], ["shop.example"], [8080]))

    def has_rules(self, server: str, http: str = "") -> bool:
        front = self.front(server, http)
        assert front is not None, server
        return front.has_rules

    def test_site_of_a_tutorial_has_no_rules(self) -> None:
        site = f"""listen 443 ssl; listen [::]:80; server_name shop.example; ssl_certificate a;
            location /.well-known/acme-challenge/ {{ root /srv; }}
            location / {{ {PASS} proxy_http_version 1.1; proxy_set_header Host $host;
                proxy_cache_bypass $http_upgrade; }}"""
        self.assertFalse(self.has_rules(site, "sendfile on; gzip on; types { text/html html; }"))

    def test_anything_else_is_a_rule(self) -> None:
        for site in (
            f"{WHOLE} location /admin {{ deny all; }}",
            f"{WHOLE} location /admin {{ root /srv; }}",
            f"{WHOLE} unheard_of on;",
            f"{WHOLE} listen 10.0.0.1:80;",
            f"{WHOLE} ssl_verify_client on;",
            f"location /public {{ {PASS} }}",
            "location / { proxy_pass http://127.0.0.1:3000/public/; }",
            f"location / {{ {PASS} proxy_set_header X-User ''; }}",
        ):
            self.assertTrue(self.has_rules(site), site)
        self.assertTrue(self.has_rules(WHOLE, "deny 192.0.2.1;"))

    def test_sites_are_found_by_port_by_name_and_through_oods_shared_port(self) -> None:
        shared = "location / { proxy_pass http://127.0.0.1:8080; }"
        for site in (
            f"server_name other.example; {WHOLE}",
            "server_name *.example; location / { proxy_pass http://$backend; }",
            f"server_name _; {shared}",
        ):
            self.assertIsNotNone(self.front(site), site)
        self.assertIsNone(self.front(f"server_name other.example; {shared}"))

    def test_tuning_and_certificates_make_no_other_site(self) -> None:
        tuned = self.front(f"{WHOLE} ssl_certificate b; access_log off;", "sendfile on;")
        self.assertEqual(self.front(WHOLE), tuned)
        self.assertNotEqual(self.front(f"{WHOLE} deny all;"), tuned)


class ReadingTests(SynchronousTestCase):
    def test_a_file_is_parsed_again_only_if_its_content_has_changed(self) -> None:
        parse, parsed = crossplane.parse, []
        self.patch(crossplane, "parse", lambda path, **how: parsed.append(1) or parse(path, **how))
        file, users = Path(self.mktemp()).absolute(), []
        for user in ("first", "first", "other"):
            file.write_text(f"user {user};")
            users += read_config(str(file)).block[0].args
        self.assertEqual((users, len(parsed)), (["first", "first", "other"], 2))
