"""The preload's login for Redis clients that send no password."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import ood.procmon.preload

MODULE = Path(ood.procmon.preload.__file__).with_name("redis.cjs")
CLIENT = r"""
const host = '127.0.0.1';
const answer = async (socket) => {
  let text = '';
  for await (const data of socket.iterator({ destroyOnReturn: false })) {
    if ((text += data).endsWith('PING')) break;
  }
  socket.end((text.includes('AUTH') ? '+OK\r\n' : '') + text);
};
const listen = async () => {
  const server = net.createServer(answer).listen(0, host);
  await events.once(server, 'listening');
  return server.unref().address().port;
};
const ping = async (socket) => {
  socket.on('connect', () => socket.write('PING'));
  return (await socket.toArray()).join('');
};
(async () => {
  const [port, other] = [await listen(), await listen()];
  process.env.REDIS_AUTO_LOGIN = `redis://:a%40b@${host}:${port}/0`;
  require(process.argv[1]);
  const sockets = [
    net.connect({ host, port }),
    new net.Socket().connect(String(port), host),
    net.connect(other, host),
  ];
  console.log(JSON.stringify(await Promise.all(sockets.map(ping))));
})();
"""


class LoginTests(SynchronousTestCase):
    skip = None if shutil.which("node") else "it needs node"

    def test_only_redis_gets_the_password_and_the_client_sees_no_reply(self) -> None:
        echoes = json.loads(subprocess.check_output(("node", "-e", CLIENT, MODULE), timeout=60))
        logged_in = "*2\r\n$4\r\nAUTH\r\n$3\r\na@b\r\nPING"
        self.assertEqual(echoes, [logged_in, logged_in, "PING"])
