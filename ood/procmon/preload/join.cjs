'use strict';
/**
 * A connection to ood's join socket. It carries JSON lines both ways, and from ood also client connections, each as two
 * bytes with a descriptor.
 */
const { guarded, setTimeout } = require('./guarded.cjs');

/** Acks are batched for this long: a write per connection would cost the worker a fifth of its time. */
const ACK_MILLISECONDS = 5;
/** ood's listen backlog can fill up briefly when many workers start at once. */
const CONNECT_TRIES = 40;
const CONNECT_RETRY_MILLISECONDS = 50;
/** The protocol's limit; a longer line means that the stream is out of sync. */
const MESSAGE_BYTES = 64 * 1024;

const CONNECTION = 67; // 'C'
const KTLS_CONNECTION = 84; // 'T': a connection with kernel TLS
const ID_OFFSET = 64;
const NEWLINE = 10;
const EAGAIN = -11;
const EPIPE = -32;

const noop = () => {};

class Join {
  /**
   * @param {object} node from `internals.load`
   * @param {string} path ood's join socket
   * @param {object} events `connection(id, handle, ktls)`, true if a server accepted it; `message(object)`; `lost(why)`
   */
  constructor(node, path, events) {
    this.node = node;
    this.path = path;
    this.events = events;
    this.pipe = null;
    this.outbox = []; // until the pipe is connected
    this.closed = false;
    this.refs = 0;
    this.taken = 0;
    this.ackDue = false;
    this.buffered = null;
    this.handles = [];
    this.dropped = false; // a connection's first byte arrived without its descriptor
    this.connect(1);
  }

  connect(attempt) {
    const pipe = new this.node.Pipe(this.node.PIPE_IPC);
    const request = new this.node.PipeConnectWrap();
    request.oncomplete = (status) => {
      if (status === 0) this.connected(pipe);
      else this.refused(pipe, status, attempt);
    };
    const error = pipe.connect(request, this.path);
    if (error) process.nextTick(() => this.refused(pipe, error, attempt));
  }

  refused(pipe, status, attempt) {
    pipe.close();
    if (status === EAGAIN && attempt < CONNECT_TRIES) {
      setTimeout(() => this.connect(attempt + 1), CONNECT_RETRY_MILLISECONDS);
    } else {
      this.fail(`cannot join ${this.path} (${errorName(status)})`);
    }
  }

  connected(pipe) {
    this.pipe = pipe;
    pipe.pendingHandle = null;
    const { streamBaseState, kReadBytesOrError, kArrayBufferOffset } = this.node;
    const self = this;
    pipe.onread = function onread(buffer) {
      const handle = pipe.pendingHandle;
      pipe.pendingHandle = null;
      if (buffer === undefined) return self.fail('');
      const bytes = Buffer.from(buffer, streamBaseState[kArrayBufferOffset], streamBaseState[kReadBytesOrError]);
      return self.read(bytes, handle);
    };
    if (this.refs === 0) pipe.unref();
    pipe.readStart();
    for (const message of this.outbox.splice(0)) this.sendText(message);
  }

  fail(why) {
    if (this.closed) return;
    this.closed = true;
    const pipe = this.pipe;
    this.pipe = null;
    if (pipe !== null) pipe.close();
    this.events.lost(why);
  }

  /** Keep the process alive, as a listening server would. */
  ref() {
    if (++this.refs === 1 && this.pipe !== null) this.pipe.ref();
  }

  unref() {
    if (--this.refs === 0 && this.pipe !== null) this.pipe.unref();
  }

  /**
   * Send a message, optionally with a handle, and call `done(errno)`.
   *
   * Don't close the handle before that: libuv aborts the process if a pending write refers to a closed handle.
   */
  send(message, handle, done) {
    this.sendText(JSON.stringify(message), handle, done);
  }

  /** Like `send`, for a message that is already serialized. */
  sendText(message, handle, callback) {
    const done = callback && guarded(callback);
    if (this.pipe === null) {
      if (done !== undefined) process.nextTick(done, EPIPE);
      else if (!this.closed) this.outbox.push(message);
      return;
    }
    const request = new this.node.WriteWrap();
    request.oncomplete = done === undefined ? noop : (status) => done(status);
    const text = `${message}\n`;
    const error = handle === undefined
      ? this.pipe.writeUtf8String(request, text)
      : this.pipe.writeUtf8String(request, text, handle);
    const asynchronous = this.node.streamBaseState[this.node.kLastWriteWasAsync];
    if (done !== undefined && (error || !asynchronous)) process.nextTick(done, error);
  }

  /** Bytes queued in this process because ood is slow to read. */
  get backlog() {
    return this.pipe === null ? 0 : this.pipe.writeQueueSize;
  }

  read(bytes, handle) {
    if (handle !== null && this.buffered === null && bytes.length === 2 && isConnection(bytes)) {
      this.connection(bytes, handle); // fast path: one connection per read
      return;
    }
    if (handle !== null) this.handles.push(handle);
    this.buffered = this.buffered === null ? bytes : Buffer.concat([this.buffered, bytes]);
    while (this.buffered !== null && !this.closed && this.step(this.buffered));
    if (this.buffered !== null && this.buffered.length > MESSAGE_BYTES) this.fail('a message is too long');
  }

  /**
   * Handle the first item in `bytes`; return false if it is incomplete.
   *
   * The item is consumed first, because the app may throw while it is handled, and survive.
   */
  step(bytes) {
    if (isConnection(bytes)) {
      if (bytes.length < 2) {
        this.dropped = this.handles.length === 0;
        return false;
      }
      this.consume(bytes, 2);
      // The descriptor arrives with the first byte, or never if this process has run out of descriptors.
      const handle = this.dropped ? undefined : this.handles.shift();
      this.dropped = false;
      this.connection(bytes, handle);
      return true;
    }
    const end = bytes.indexOf(NEWLINE);
    if (end < 0) return false;
    this.consume(bytes, end + 1);
    this.message(bytes.toString('utf8', 0, end));
    return true;
  }

  consume(bytes, length) {
    this.buffered = length === bytes.length ? null : bytes.subarray(length);
  }

  message(line) {
    let message;
    try {
      message = JSON.parse(line);
    } catch {
      this.fail('a message is not JSON');
      return;
    }
    this.events.message(message);
  }

  connection(bytes, handle) {
    this.taken++;
    if (!this.ackDue) {
      this.ackDue = true;
      setTimeout(() => this.ack(), ACK_MILLISECONDS);
    }
    if (handle === undefined) {
      this.send({ ood: 'nack', n: this.taken, full: true });
    } else if (!this.events.connection(bytes[1] - ID_OFFSET, handle, bytes[0] === KTLS_CONNECTION)) {
      this.send({ ood: 'nack', n: this.taken });
      handle.close();
    }
  }

  ack() {
    this.ackDue = false;
    this.send({ ood: 'ack', n: this.taken });
  }
}

function isConnection(bytes) {
  return bytes[0] === CONNECTION || bytes[0] === KTLS_CONNECTION;
}

function errorName(status) {
  const entry = require('util').getSystemErrorMap().get(status);
  return entry === undefined ? `error ${status}` : entry[0];
}

module.exports = { Join };
