'use strict';
/** Shutdown: closes long-lived connections before the stop signal, and ends the process if ood goes away. */

const fs = require('fs');
const path = require('path');
const { eventStreams } = require('./drain.cjs');
const { guarded } = require('./guarded.cjs');

/** A WebSocket close frame with status 1012, "service restart", which tells clients to reconnect. */
const SERVICE_RESTART = Buffer.from([0x88, 0x02, 0x03, 0xf4]);
/** Time for the client to send its own close frame. */
const CLOSE_MILLISECONDS = 1000;
/** Time for an app that handles the stop signal to close these connections itself. */
const GRACE_MILLISECONDS = 1000;
/** Time to finish responses after ood has gone. */
const LINGER_MILLISECONDS = 5000;
const POLL_MILLISECONDS = 20;

const { setTimeout, setInterval, clearInterval } = globalThis;

class Shutdown {
  constructor(requests, directory) {
    this.requests = requests;
    this.marker = path.join(directory, `ending-${process.pid}`);
    this.signal = 'SIGTERM';
    this.timeout = 30000;
  }

  /** Apply the `hosts` message. */
  update({ signal = 'SIGTERM', timeout = 30000 }) {
    this.signal = signal;
    this.timeout = timeout;
  }

  /** Prepare for the stop signal, leaving connections open for the app's handler if it has one. */
  leave() {
    if (this.requests.upgraded.size === 0 && eventStreams(this.requests.servers).length === 0) return;
    if (process.listenerCount(this.signal) === 0) {
      this.closeLongLived();
      return;
    }
    const close = guarded(() => this.closeLongLived());
    setTimeout(close, GRACE_MILLISECONDS).unref();
    process.once('exit', close);
  }

  closeLongLived() {
    for (const socket of eventStreams(this.requests.servers)) socket.destroy();
    for (const [socket, protocol] of this.requests.upgraded) {
      if (protocol === 'websocket' && socket.writable) socket.write(SERVICE_RESTART);
      setTimeout(guarded(() => socket.end()), CLOSE_MILLISECONDS).unref();
    }
  }

  /** Leave a marker, so that the next ood doesn't send a second stop signal. */
  writeMarker() {
    try {
      fs.writeFileSync(this.marker, '');
      process.once('exit', guarded(() => fs.rmSync(this.marker, { force: true })));
    } catch {
      // At worst the process gets the signal twice.
    }
  }

  /** End the process: without ood, no connection can reach it. `why` is empty if the stream ended cleanly. */
  orphaned(why) {
    this.writeMarker();
    if (why) process.stderr.write(`ood: ${why}; exiting\n`);
    const code = why ? 1 : 0;
    let pollsLeft = LINGER_MILLISECONDS / POLL_MILLISECONDS;
    const timer = setInterval(() => {
      if (this.requests.inFlight > 0 && --pollsLeft > 0) return;
      clearInterval(timer);
      if (process.listenerCount(this.signal) === 0) process.exit(code);
      // Run the app's handler. It exits, lets the event loop run empty, or hits the timeout.
      const limit = setTimeout(() => process.exit(code), this.timeout);
      process.prependOnceListener(this.signal, () => limit.unref());
      guarded(() => this.leave())();
      process.kill(process.pid, this.signal);
    }, POLL_MILLISECONDS);
  }
}

module.exports = { Shutdown };
