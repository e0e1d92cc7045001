'use strict';
/**
 * Logs in to the app's Redis for a client that takes only a host and a port, as is usual with Compose. Each connection
 * to the address in REDIS_AUTO_LOGIN begins with AUTH, whose reply the client doesn't see.
 */
const { prototype } = require('net').Socket;

/** @param {string} address */
function install(address) {
  if (!address.startsWith('redis://')) return;
  const url = new URL(address);
  if (!url.password) return;
  const words = ['AUTH', url.username, url.password].filter(Boolean).map(decodeURIComponent);
  const login = `*${words.length}\r\n${words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('')}`;
  const { connect } = prototype;
  /** @param {any[]} args */
  prototype.connect = function connectAndLogIn(...args) {
    const result = Reflect.apply(connect, this, args);
    const [first, second] = args.flat(); // net.connect() passes its arguments as one array
    const { host, port } = typeof first === 'object' ? first : { host: second, port: first };
    if (host === url.hostname && String(port) === (url.port || '6379')) {
      skipFirstLine(this);
      this.write(login);
    }
    return result;
  };
}

/** @param {import('net').Socket} socket */
function skipFirstLine(socket) {
  socket.push = (chunk) => {
    const start = chunk && chunk.indexOf('\n') + 1;
    if (start === 0) return true;
    socket.push = prototype.push;
    return socket.push(chunk && chunk.subarray(start));
  };
}

install(process.env.REDIS_AUTO_LOGIN || '');
