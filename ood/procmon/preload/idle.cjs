'use strict';
/**
 * Tracks the time since the last visit, and background work: only a site without any may be put to sleep.
 *
 * Background work is whatever would keep Node alive if the servers were closed.
 */

/** Usual ports of databases and caches, whose drivers keep idle connections and reconnect on demand. */
const DATABASES = new Set([
  1433, 1521, 3306, 5432, 5433, 6379, 6380, 6432, 7687, 9042, 11211, 26257, 27017, 27018, 27019, 33060,
]);
/** The highest of the standard descriptors, which don't count as work. */
const STDERR = 2;
const TEXTS_MAX = 8;
const TEXT_LENGTH = 100;
/** Maintenance timers of database drivers: their delay, and a pattern for the callback's source. */
const POOL_TIMERS = [
  [100, /ensureMinPoolSize/], // MongoDB
  [10000, /isExecutionInProgress|measureRoundTripTime/],
  [60000, /this\._poll\(\)/],
  [1000, /_removeIdleTimeoutConnections|idleTimeout/], // MySQL
];

/** Headers of a browser, or of a client with an account. */
const VISITOR_HEADERS = ['sec-fetch-dest', 'referer', 'origin', 'cookie', 'authorization', 'upgrade'];

const { performance, setTimeout, clearTimeout } = globalThis;

class Idle {
  constructor(requests, servers) {
    this.requests = requests;
    this.servers = servers;
    this.checks = 0;
    this.visits = 0;
    this.total = 0;
    this.since = performance.now();
    this.agents = null;
    this.health = '';
  }

  /** Apply the `hosts` message, which says how to recognize health checks. */
  update({ checks, health }) {
    this.agents = checks ? new RegExp(checks, 'i') : null;
    this.health = health && health !== '/' ? health : '';
  }

  /** Count a request if it is a health check, as `is_check` in health.py does for a sleeping app. */
  record({ method, url, headers }) {
    const agent = headers['user-agent'] || '';
    if (method !== 'GET' && method !== 'HEAD' && agent !== 'ood') return; // adminProbe may be a POST
    const isHealthPath = this.health !== '' && (url === this.health || String(url).split('?', 1)[0] === this.health);
    if ((isHealthPath && !isVisitor(agent, headers)) || (this.agents !== null && this.agents.test(agent))) this.checks++;
  }

  /** Reset the idle time if there is a visitor. Called once a second. */
  sample() {
    const { counts, inFlight, upgraded } = this.requests;
    const visits = counts.requests - counts.misdirected - this.checks;
    // A request in flight counts only if it is older than the last sample; a new one may be a health check.
    const longRunning = inFlight > 0 && counts.requests === this.total;
    const now = performance.now();
    if (visits !== this.visits || longRunning || upgraded.size > 0 || this.hasNonHttpConnections()) this.since = now;
    this.visits = visits;
    this.total = counts.requests;
  }

  hasNonHttpConnections() {
    for (const server of this.servers.open) {
      if (server._connections > 0 && !this.requests.capabilities(server).http) return true;
    }
    return false;
  }

  /** Return the fields of the `work` message. `databases` has the ports of the app's own databases. */
  report({ databases = [] } = {}) {
    this.sample();
    let keeps;
    try {
      keeps = this.work(new Set([...DATABASES, ...databases]));
    } catch {
      keeps = ['unknown work']; // an odd handle must not crash the app
    }
    return { idle: Math.round(performance.now() - this.since), keeps };
  }

  /** Describe the background work in words. */
  work(databases) {
    const counts = new Map();
    const add = (text) => counts.set(text, (counts.get(text) || 0) + 1);
    for (const handle of process._getActiveHandles()) {
      const text = this.describe(handle, databases);
      if (text !== '') add(text.slice(0, TEXT_LENGTH));
    }
    for (let left = countTimers() - countPoolTimers(); left > 0; left--) add('a timer');
    return [...counts].slice(0, TEXTS_MAX).map(([text, count]) => (count > 1 ? `${text} (${count})` : text));
  }

  describe(handle, databases) {
    const { spawnfile, server, remotePort, remoteAddress } = handle;
    if (spawnfile !== undefined) return `the process ${String(spawnfile)}`;
    switch (handle.constructor.name) {
      case 'Pipe': // Node's and ood's channels
        return '';
      case 'Server':
        return this.servers.open.has(handle) ? '' : 'a server that visitors reach without ood';
      case 'Socket':
      case 'TLSSocket':
        if (typeof handle.bind === 'function') return 'a UDP socket';
        if (server || isStdio(handle) || remotePort === undefined || databases.has(remotePort)) return '';
        return `a connection to ${remoteAddress}:${remotePort}`;
      case 'FSWatcher':
      case 'StatWatcher':
        return 'a file watcher';
      case 'MessagePort':
        return 'a thread';
      default:
        return `a ${handle.constructor.name}`;
    }
  }
}

function isVisitor(agent, headers) {
  return /^mozilla\//i.test(agent) || /html/i.test(headers.accept || '') || VISITOR_HEADERS.some((name) => name in headers);
}

function isStdio(socket) {
  const { _handle: handle } = socket;
  return handle && handle.fd >= 0 && handle.fd <= STDERR;
}

/** Count the timers that keep this process alive. */
function countTimers() {
  if (typeof process.getActiveResourcesInfo !== 'function') return 1; // before Node 17.3: assume there is one
  return process.getActiveResourcesInfo().filter((type) => type === 'Timeout').length;
}

/**
 * Count the timers of database connection pools.
 *
 * Node keeps timers with the same delay in one linked list, so a new timer leads to the others.
 */
function countPoolTimers() {
  let found = 0;
  for (const [milliseconds, code] of POOL_TIMERS) {
    const own = setTimeout(() => {}, milliseconds);
    for (let other = own._idleNext; other && other !== own; other = other._idleNext) {
      if (typeof other._onTimeout === 'function' && other.hasRef() && code.test(String(other._onTimeout))) found++;
    }
    clearTimeout(own);
  }
  return found;
}

module.exports = { Idle };
