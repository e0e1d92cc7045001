'use strict';
/** Counts the bytes that sockets send, also during a long response, and when one is aborted. */
const net = require('net');
const { guarded } = require('./guarded.cjs');

/** On a socket: where its bytes count. */
const kAccount = Symbol('ood.account');
/** On a socket: the size of its last write that had to wait. */
const kLastWrite = Object.getOwnPropertySymbols(new net.Socket()).find(
  (symbol) => symbol.description === 'lastWriteQueueSize'
);

/**
 * @typedef {{ bytes: number }} Meter
 * @typedef {any} Socket with Node's private fields
 */

/**
 * Return the bytes that the kernel has taken; `bytesWritten` includes those that never leave.
 * @param {Socket} socket
 */
function sentBytes(socket) {
  const handle = socket._handle;
  if (!handle) return 0;
  const { errored } = socket._writableState;
  const hasFailed = kLastWrite !== undefined && errored && errored.syscall === 'write';
  return handle.bytesWritten - (hasFailed ? socket[kLastWrite] : handle.writeQueueSize);
}

class SentBytes {
  /** @param {(socket: Socket) => boolean} isRelaying whether it carries another app's response */
  constructor(isRelaying) {
    this.isRelaying = isRelaying;
    /** @type {Set<Socket>} */
    this.sockets = new Set();
    const { prototype } = /** @type {any} */ (net.Socket);
    const { _destroy } = prototype;
    const forget = guarded((/** @type {Socket} */ socket) => this.forget(socket));
    prototype._destroy = function destroyCounted(/** @type {unknown[]} */ ...args) {
      if (this[kAccount]) forget(this);
      return _destroy.apply(this, args);
    };
  }

  /**
   * @param {Socket} socket
   * @param {Meter} meter
   */
  watch(socket, meter) {
    if (socket[kAccount] !== undefined || socket.destroyed) return;
    socket[kAccount] = { meter, counted: 0 };
    this.sockets.add(socket);
  }

  /** @param {Socket} socket */
  forget(socket) {
    this.count(socket, this.isRelaying(socket));
    socket[kAccount] = null;
    this.sockets.delete(socket);
  }

  /**
   * Add what a socket has sent since the last call to its meter.
   * @param {Socket} socket
   * @param {boolean} isRelayed whether to skip these bytes, which ood has counted
   */
  count(socket, isRelayed) {
    const account = socket[kAccount];
    if (!account) return;
    const more = sentBytes(socket) - account.counted;
    if (!(more > 0)) return;
    account.counted += more;
    if (!isRelayed) account.meter.bytes += more;
  }

  countAll() {
    for (const socket of this.sockets) this.count(socket, this.isRelaying(socket));
  }
}

module.exports = { SentBytes };
