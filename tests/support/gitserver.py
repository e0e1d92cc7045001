"""A git server on loopback that demands a token."""

import os
import subprocess
from base64 import b64decode
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

from tests.support.ports import free_port
from tests.support.sources import write_sources


def commit_sources(directory, files):
    """Write and commit files, in a new repository if there is none; return the directory."""
    write_sources(directory, files)
    git = ("git", "-C", str(directory), "-c", "user.name=x", "-c", "user.email=x@example.com")
    for command in (("init", "-b", "main"), ("add", "."), ("commit", "-m", "change")):
        subprocess.run((*git, *command), check=True, capture_output=True)
    return directory


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        request = self.rfile.read(int(self.headers["Content-Length"] or 0))
        scheme, _, login = self.headers.get("Authorization", "").partition(" ")
        login = b64decode(login).decode() if scheme == "Basic" else login
        self.server.logins.add(login)
        if login != f"ci:{self.server.token}":
            self.wfile.write(b"HTTP/1.0 401 Unauthorized\r\nWWW-Authenticate: Basic\r\n\r\n")
            return
        if self.server.moved_to:
            location = f"Location: {self.server.moved_to}{self.path}"
            self.wfile.write(f"HTTP/1.0 302 Found\r\n{location}\r\n\r\n".encode())
            return
        path, _, query = self.path.partition("?")
        variables = {
            "PATH": os.environ["PATH"],
            "PATH_TRANSLATED": f"{self.server.repository}{path.removeprefix('/app.git')}",
            "QUERY_STRING": query,
            "REQUEST_METHOD": self.command,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "GIT_HTTP_EXPORT_ALL": "1",
        }
        response = subprocess.check_output(("git", "http-backend"), input=request, env=variables)
        self.wfile.write(b"HTTP/1.0 200 OK\r\n" + response)

    def do_POST(self):
        self.do_GET()


class GitServer(HTTPServer):
    def __init__(self, case, repository):
        super().__init__(("127.0.0.1", free_port()), _Handler)
        self.repository, self.token = repository, "first-secret"
        self.logins, self.moved_to = set(), ""
        self.url = f"http://ci:{self.token}@127.0.0.1:{self.server_port}/app.git"
        Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()
        case.addCleanup(self.server_close)
        case.addCleanup(self.shutdown)
