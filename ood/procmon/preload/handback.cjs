'use strict';
/** Hands an idle client connection back to ood. The client notices nothing; the app sees 'close'. */
const { isKernelTls } = require('./ktls.cjs');
const { setImmediate } = require('./guarded.cjs');
const { isOwn } = require('./ownports.cjs');

/** Descriptors in transit count against the user's limit on open files. */
const MAX_IN_TRANSIT = 64;

const noop = () => {};

class HandBack {
  constructor(node, join) {
    this.node = node;
    this.join = join;
    this.inTransit = 0;
  }

  /** Whether another process could take over the connection: it must have no TLS state in this one. */
  movable(socket) {
    return socket._handle instanceof this.node.TCP && (!socket.encrypted || isKernelTls(socket)) && !isOwn(socket);
  }

  /** Hand back a movable, quiet socket, and call `done` once it is sent. Return false if too many are in transit. */
  send(socket, done) {
    if (this.inTransit >= MAX_IN_TRANSIT) return false;
    const handle = detach(socket);
    this.inTransit++;
    this.join.send({ ood: 'back' }, handle, () => {
      handle.close();
      this.inTransit--;
      done();
    });
    return true;
  }
}

/**
 * Take the handle from an HTTP/1 socket with nothing left to write, and return it.
 *
 * The socket emits 'close', so the server's counts stay right. Further data from the client waits in the kernel.
 */
function detach(socket) {
  const { _handle: handle, parser } = socket;
  handle.readStop();
  handle.reading = false; // makes the next net.Socket call readStart()
  if (parser._consumed) {
    parser.unconsume();
    parser._consumed = false;
    handle._consumed = false;
  }
  handle.onread = noop;
  socket._handle = null;
  socket.setTimeout(0);
  socket.destroy();
  return handle;
}

/** Whether an idle HTTP socket has nothing pending in either direction. */
function isQuiet(socket) {
  const handle = socket._handle;
  if (!handle || socket.destroyed || socket.writableEnded || !socket.parser || socket._httpMessage) return false;
  return socket.writableLength === 0 && !(handle.writeQueueSize > 0) && !socket._paused;
}

/** Return a function that schedules `work` once for after this turn, when Node is done with the response. */
function afterTurn(work) {
  let pending = false;
  return () => {
    if (pending) return;
    pending = true;
    setImmediate(() => {
      pending = false;
      work();
    });
  };
}

module.exports = { HandBack, afterTurn, detach, isQuiet };
