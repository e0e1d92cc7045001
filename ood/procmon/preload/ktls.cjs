'use strict';
/** Connections with kernel TLS (kTLS): Node reads plain text from them, but the app must see them as encrypted. */
const http = require('http');

/** On a handle: the connection uses kernel TLS. */
const kKernelTls = Symbol('ood.kernelTls');
const UV_EIO = -5;
const UV_EOF = -4095;

class KernelTls {
  constructor(node) {
    this.node = node;
    this.patched = false;
  }

  /** Mark a handle before a server gets it. */
  mark(handle) {
    handle[kKernelTls] = true;
    if (!this.patched) this.patch();
  }

  patch() {
    this.patched = true;
    const self = this;
    const { emit } = http.Server.prototype;
    http.Server.prototype.emit = function emitAdapted(event, first, ...rest) {
      if (event === 'connection' && isKernelTls(first)) self.adapt(first);
      return emit.call(this, event, first, ...rest);
    };
  }

  adapt(socket) {
    socket.encrypted = true;
    const { streamBaseState, kReadBytesOrError } = this.node;
    const handle = socket._handle;
    const { onread } = handle;
    handle.onread = function onreadAdapted(buffer) {
      // The client's close_notify is not a data record, so reading it fails with EIO.
      if (streamBaseState[kReadBytesOrError] === UV_EIO) streamBaseState[kReadBytesOrError] = UV_EOF;
      return onread.call(this, buffer);
    };
  }
}

function isKernelTls(socket) {
  const handle = socket ? socket._handle : null;
  return handle !== null && handle !== undefined && handle[kKernelTls] === true;
}

module.exports = { KernelTls, isKernelTls };
