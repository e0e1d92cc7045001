'use strict';
/** The Node internals that the guard depends on. */
const { builtinModules } = require('module');
const net = require('net');

function need(usable, name) {
  if (!usable) throw new Error(`${process.version} has no usable ${name}`);
}

/** Call `process.binding` without the deprecation warning, which would end up in the app's stderr. */
function bindings(names) {
  const before = Object.getOwnPropertyDescriptor(process, 'noDeprecation');
  process.noDeprecation = true;
  try {
    return names.map((name) => process.binding(name));
  } catch (error) {
    throw new Error(`process.binding is refused (${error.code || error.message})`);
  } finally {
    if (before === undefined) delete process.noDeprecation;
    else Object.defineProperty(process, 'noDeprecation', before);
  }
}

/** Return the internals for handling pipes and sockets; throw, with Node unchanged, if one is missing. */
function load() {
  need(builtinModules.includes('diagnostics_channel'), 'diagnostics_channel'); // the guard isn't tested with older ones
  const [pipe, tcp, stream] = bindings(['pipe_wrap', 'tcp_wrap', 'stream_wrap']);
  const { Pipe, PipeConnectWrap } = pipe;
  const { TCP } = tcp;
  const { WriteWrap, streamBaseState, kReadBytesOrError, kArrayBufferOffset, kLastWriteWasAsync } = stream;
  for (const [name, method] of Object.entries({ Pipe, PipeConnectWrap, TCP, WriteWrap })) {
    need(typeof method === 'function', name);
  }
  for (const name of ['connect', 'readStart', 'readStop', 'writeUtf8String', 'close', 'ref', 'unref']) {
    need(typeof Pipe.prototype[name] === 'function', `Pipe.${name}`);
  }
  need(pipe.constants && pipe.constants.IPC !== undefined, 'Pipe for descriptors');
  need(tcp.constants && tcp.constants.SERVER !== undefined, 'TCP server handle');
  need(streamBaseState && kReadBytesOrError >= 0 && kArrayBufferOffset >= 0 && kLastWriteWasAsync >= 0, 'stream state');
  const { listen, _listen2 } = net.Server.prototype;
  need(typeof listen === 'function' && typeof _listen2 === 'function', 'net.Server._listen2');
  need(typeof net._normalizeArgs === 'function', 'net._normalizeArgs');
  return {
    Pipe, PipeConnectWrap, TCP, WriteWrap, streamBaseState, kReadBytesOrError, kArrayBufferOffset, kLastWriteWasAsync,
    PIPE_IPC: pipe.constants.IPC, TCP_SERVER: tcp.constants.SERVER, listen,
  };
}

/** Recognize Node's HTTP/2 servers without loading the http2 module. */
function isHttp2(server) {
  return typeof server.updateSettings === 'function';
}

let socketKey;

/** Return an HTTP/2 session's socket; `session.socket` is a proxy that forbids most uses. */
function socketOf(session) {
  if (socketKey === undefined) socketKey = Object.getOwnPropertySymbols(session).find(({ description }) => /^k?socket$/i.test(description));
  return session[socketKey];
}

const listKeys = new WeakMap();

/** Return the list of a server's HTTP/1 parsers that Node keeps, or null if it has none. */
function parsersOf(server) {
  let key = listKeys.get(server);
  if (key === undefined) {
    key = Object.getOwnPropertySymbols(server).find((symbol) => symbol.description === 'http.server.connections');
    if (key === undefined) return null;
    listKeys.set(server, key);
  }
  const list = server[key];
  return list && typeof list.idle === 'function' && typeof list.all === 'function' ? list : null;
}

/** Yield the servers' HTTP/1 sockets: `'all'`, or those that are `'idle'` between two requests. */
function* httpSockets(servers, which = 'all') {
  for (const server of servers) {
    const parsers = parsersOf(server);
    if (parsers === null) continue;
    for (const { socket } of parsers[which]()) if (socket) yield socket;
  }
}

module.exports = { httpSockets, isHttp2, socketOf, load, parsersOf };
