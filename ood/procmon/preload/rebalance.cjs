'use strict';
/**
 * Rebalancing: an overloaded process hands some of its connections back to ood, between two requests.
 *
 * It picks the busiest ones that fit, so that few have to move. Those that can't move or stay busy are kept.
 */
const { afterTurn, isQuiet } = require('./handback.cjs');
const { httpSockets } = require('./internals.cjs');
const { clearTimeout, setTimeout } = require('./guarded.cjs');

/** The last connection chosen may exceed the remaining rate by this factor; a small excess won't be moved back. */
const OVERSHOOT = 1.5;
/** Each costs ood about 0.2 ms. If more are needed, it asks again within seconds. */
const MAX_CONNECTIONS = 500;
/** Time for a chosen connection to become idle. */
const WAIT_MILLISECONDS = 2000;

const noop = () => {};

class Rebalance {
  constructor(servers, requests, handBack) {
    this.servers = servers;
    this.requests = requests;
    this.handBack = handBack;
    this.chosen = new Set(); // sockets to hand back
    this.sweepSoon = afterTurn(() => this.sweep());
    this.onResponseEnd = (socket) => {
      if (this.chosen.has(socket)) this.sweepSoon();
    };
  }

  /** Hand back connections that carry `share` (0 to 1) of this process's requests. */
  start(share) {
    this.chosen = this.choose(share);
    this.requests.onResponseEnd = this.onResponseEnd;
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.stop(), WAIT_MILLISECONDS);
    this.timer.unref();
    this.sweep();
  }

  stop() {
    clearTimeout(this.timer);
    this.chosen.clear();
    // A drain may have taken over the callback.
    if (this.requests.onResponseEnd === this.onResponseEnd) this.requests.onResponseEnd = noop;
  }

  /** Return the busiest sockets whose requests add up to about `share`. */
  choose(share) {
    let { remaining, candidates } = this.measure(share);
    candidates.sort((a, b) => b.rate - a.rate);
    const chosen = new Set();
    let smallest = null; // of those not chosen
    for (const candidate of candidates) {
      if (chosen.size === MAX_CONNECTIONS) return chosen;
      if (candidate.rate > remaining) {
        smallest = candidate;
      } else {
        chosen.add(candidate.socket);
        remaining -= candidate.rate;
      }
    }
    if (smallest !== null && smallest.rate <= remaining * OVERSHOOT) chosen.add(smallest.socket);
    return chosen;
  }

  /** Return the request rate to shed, and the movable sockets with their rates. */
  measure(share) {
    const candidates = [];
    let remaining = 0;
    for (const socket of httpSockets(this.servers.open)) {
      const rate = this.requests.rate(socket);
      remaining += rate * share;
      if (rate === 0 || !this.handBack.movable(socket) || this.requests.hosts.isExtraPort(socket)) continue;
      candidates.push({ socket, rate });
    }
    return { remaining, candidates };
  }

  sweep() {
    if (this.chosen.size > 0) this.release();
    if (this.chosen.size === 0) this.stop();
  }

  release() {
    for (const socket of httpSockets(this.servers.open, 'idle')) {
      if (!this.chosen.has(socket) || !isQuiet(socket)) continue;
      if (!this.handBack.send(socket, () => this.sweepSoon())) return;
      this.chosen.delete(socket);
    }
  }
}

module.exports = { Rebalance };
