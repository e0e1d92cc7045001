"""A CA and a mail provider for a container. They run in its network until stdin is closed.

The argument is a directory for their root certificates. The output is the CA's URL, and finally the
recipients of all mail.
"""

from __future__ import annotations

import ssl
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.raft.certificates import make_certificates
from tests.support.mailserver import MailServer
from tests.support.pebble import Pebble

MAIL_HOST = "smtp.example.org"
PASSWORD = "correct horse"


def serve(trusted: Path) -> None:
    with ExitStack() as running:
        ca = Pebble(nonce_reject=0, validation_ports=(80, 443))
        running.callback(ca.stop)
        ca.start()
        files = make_certificates(str(ca.directory_path), [MAIL_HOST], "mail")
        certificate, key, authority = files[MAIL_HOST]
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        mail = MailServer("starttls", context, ("ann", PASSWORD), port=587)
        running.callback(mail.close)
        roots = (ca.root(), ca.ca_file.read_text(), Path(authority).read_text())
        for number, root in enumerate(roots):
            (trusted / f"provider-{number}.crt").write_text(root)
        print(ca.url, flush=True)
        sys.stdin.read()
        print(*(recipient for sent in mail.mails for recipient in sent.recipients))


if __name__ == "__main__":
    serve(Path(sys.argv[1]))
