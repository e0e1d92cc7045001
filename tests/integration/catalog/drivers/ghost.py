"""Ghost: posts, attached files and a theme."""

from __future__ import annotations

import io
import json
import re
from zipfile import ZipFile

from tests.integration.catalog.drivers import EMAIL, PASSWORD, Driver
from tests.support.mailserver import MailServer
from tests.support.ood import wait_until

API, READER = "/ghost/api/admin", "reader@example.com"
THEME = {
    "package.json": json.dumps({"name": "own", "version": "1.0.0", "author": {"email": EMAIL}}),
    "index.hbs": "Own theme",
    "post.hbs": "{{#post}}{{title}}{{/post}}",
}


class App(Driver):
    previous = "6.64.0"
    env = {"privacy__useTinfoil": "true", "explore__update_url": ""}
    unreachable = ("static.ghost.org", "127.0.0.1:587")  # its sample images, and mail

    def set_up(self) -> None:
        owner = {"name": "Owner", "email": EMAIL, "password": PASSWORD, "blogTitle": "Blog"}
        self.post(f"{API}/authentication/setup/", {"setup": [owner]})
        assert b"Blog" in self.get("/").body

    def log_in(self) -> None:
        self.post(f"{API}/session/", {"username": EMAIL, "password": PASSWORD})

    def add(self, label: str, content: bytes) -> None:
        (file,) = self.upload(f"{API}/files/upload/", f"{label}.txt", content).json()["files"]
        post = {"title": label, "feature_image": file["url"], "featured": True}
        self.post(f"{API}/posts/", {"posts": [post]})

    def read(self) -> dict[str, bytes]:
        posts = self.get(f"{API}/posts/?filter=featured:true").json()["posts"]
        return {post["title"]: self.download(post["feature_image"]) for post in posts}

    def send_mail(self, mailbox: MailServer) -> None:
        """A reader signs up as a member, and the owner's login needs a code."""
        token = self.get("/members/api/integrity-token/").body.decode()
        request = {"email": READER, "emailType": "signup", "integrityToken": token}
        self.post("/members/api/send-magic-link/", request)
        wait_until(lambda: mailbox.mails, "the reader gets a mail")
        mail = mailbox.mails.pop()
        assert mail.sender == f"noreply@{self.name}", "the guide names this sender"
        text = mail.message.get_body(("plain",)).get_content()
        self.attempt("GET", re.search(r"/members/\?token=\S+", text)[0])
        assert self.get("/members/api/member/").json()["email"] == READER
        login = self.attempt("POST", f"{API}/session/", {"username": EMAIL, "password": PASSWORD})
        assert login.status == 403 and b"2FA" in login.body, login
        wait_until(lambda: [EMAIL] in (mail.recipients for mail in mailbox.mails), "a code is sent")

    def add_plugin(self) -> None:
        archive = io.BytesIO()
        with ZipFile(archive, "w") as theme:
            for name, text in THEME.items():
                theme.writestr(name, text)
        self.upload(f"{API}/themes/upload/", "own.zip", archive.getvalue(), "application/zip")
        self.send("PUT", f"{API}/themes/own/activate/")
        self.write("content/images/old/a.txt", "imported")
        self.write("config.production.json", json.dumps({"caching": {"frontend": {"maxAge": 7}}}))

    def check_plugin(self) -> None:
        page = self.get("/")
        assert b"Own theme" in page.body and "max-age=7" in page.headers["cache-control"], page
        assert self.get("/content/images/old/a.txt").body == b"imported"
