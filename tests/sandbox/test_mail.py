"""The stand-in for a sendmail that needs privileges."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import ood.procmon.preload

MODULE = Path(ood.procmon.preload.__file__).with_name("sendmail.cjs")
SENDER = r"""
const [message, ...words] = process.argv.slice(1);
const server = require('net').createServer((socket) => {
  socket.write('220 ready\r\n');
  socket.on('error', () => {}).on('data', (data) => {
    process.stdout.write(data);
    socket.write(/unknown/.test(data) ? '550 no such user\r\n' : '250-fine\r\n250 go on\r\n');
  });
}).listen(25, '127.0.0.1', () => {
  const sendmail = require('child_process').spawn('/usr/sbin/sendmail', words);
  sendmail.on('exit', (status) => { process.exitCode = status; server.close(); });
  sendmail.stdin.end(message);
});
"""


class SendmailTests(SynchronousTestCase):
    if os.geteuid() != 0 or not (shutil.which("ip") and shutil.which("node")):
        skip = "a network of its own needs root and ip; the module needs node"

    def send(self, message: str, *words: str) -> tuple[int, str]:
        """Return sendmail's exit status, and what a mail server of the test's own has got."""
        alone = ["unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
        node = ["node", "--require", str(MODULE), "-e", SENDER, "--", message, *words]
        done = subprocess.run([*alone, *node], capture_output=True, text=True, check=False)
        return done.returncode, done.stdout

    def test_message_reaches_its_recipients_without_showing_blind_copies(self) -> None:
        message = 'To: "Ann, A" <ann@a.test>\nBcc: bob@b.test\n\n.\nSchön\n'
        status, got = self.send(message, "-i", "-t", "-f", "shop@c.test")
        self.assertEqual(status, 0)
        self.assertIn(
            "MAIL FROM:<shop@c.test>\nRCPT TO:<ann@a.test>\nRCPT TO:<bob@b.test>\nDATA\n"
            'To: "Ann, A" <ann@a.test>\n\n..\nSchön\n.\n',
            got,
        )

    def test_refused_message_is_a_failure(self) -> None:
        status, got = self.send("Subject: hello\n", "unknown@a.test")
        self.assertEqual(status, 69)
        self.assertNotIn("DATA", got)
