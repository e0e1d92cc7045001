'use strict';
/** Request counters, and the `stats` message, which is also the heartbeat. */
const { pathOf } = require('./flight.cjs');
const { setInterval } = require('./guarded.cjs');

/** Interval between samples of event loop lag; a real delay may be up to this much longer than reported. */
const SAMPLE_MILLISECONDS = 100;
const SAMPLES_PER_REPORT = 10;
/** From this delay, the requests in flight are reported; must match ood/diagnostics/slowness/core/freezes.py. */
const FREEZE_MILLISECONDS = 1000;
/** A request that began longer before a freeze is probably a long poll. */
const SUSPECT_MILLISECONDS = 2000;
/** An idle process still reports this often, to show that its event loop runs. */
const REPORTS_PER_HEARTBEAT = 5;
/** Reports are dropped while more than this is waiting for ood to read it. */
const MAX_BACKLOG_BYTES = 64 * 1024;
/** Upper bounds of the latency buckets in milliseconds; must match ood/traffic/histogram.py. */
const BOUNDS = [0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000];
/** Paths of failed requests in one report; further ones are only counted. Must match ood/procmon/core/join.py. */
const MAX_FAILED = 32;

const { performance } = globalThis;

/** Counts finished requests by status and duration. */
class Meter {
  constructor() {
    this.status = [0, 0, 0, 0, 0]; // 1xx to 5xx
    this.buckets = new Array(BOUNDS.length + 1).fill(0);
    this.ms = 0;
    this.bytes = 0; // see sent.cjs
    this.streams = 0; // HTTP/2 requests, which are in no other counter
    this.inFlight = 0;
  }

  /** `ms` is the time from the request's head to the response's end. */
  count(status, ms) {
    this.status[status < 200 ? 0 : status < 300 ? 1 : status < 400 ? 2 : status < 500 ? 3 : 4]++;
    let index = 0;
    while (index < BOUNDS.length && ms > BOUNDS[index]) index++;
    this.buckets[index]++;
    this.ms += ms;
  }

  numbers() {
    const { status, buckets, bytes, streams, inFlight } = this;
    return { status, buckets, ms: Math.round(this.ms), bytes, streams, inFlight };
  }
}

/** Counts the paths of failed or slow requests between two reports; the slow ones get half of the room. */
class Failures {
  constructor() {
    this.counts = new Map();
  }

  count(target, status) {
    // An app can put anything into both, and ood drops a report that is invalid.
    const path = pathOf(target).replace(/[^!-~\x80-\xff]/g, '_');
    const code = Math.min(Math.floor(status), 999);
    const key = `${code} ${path}`;
    const entry = this.counts.get(key);
    if (entry !== undefined) entry[2]++;
    else if (this.counts.size < (code >= 500 ? MAX_FAILED : MAX_FAILED / 2)) this.counts.set(key, [path, code, 1]);
  }

  /** Return `[path, status, count]` of each, or undefined if there are none; start again. */
  take() {
    if (this.counts.size === 0) return undefined;
    const entries = [...this.counts.values()];
    this.counts.clear();
    return entries;
  }
}

class Stats {
  constructor(join, requests, servers, flight) {
    this.join = join;
    this.flight = flight;
    this.requests = requests;
    this.servers = servers;
    this.samples = 0;
    this.lag = 0; // maximum since the last report sent
    this.frozen = undefined; // the suspects of the latest freeze since then
    this.last = '';
    this.rss = 0;
    this.unsent = 0;
    this.loop = performance.eventLoopUtilization(); // as of the last report sent
    let before = performance.now();
    const timer = setInterval(() => {
      const isReportDue = ++this.samples % SAMPLES_PER_REPORT === 0;
      try {
        const now = performance.now();
        const lag = now - before - SAMPLE_MILLISECONDS;
        this.lag = Math.max(this.lag, lag);
        before = requests.now = now;
        if (lag >= FREEZE_MILLISECONDS) {
          this.frozen = flight.begunBetween(now - lag - SUSPECT_MILLISECONDS, now - FREEZE_MILLISECONDS, Math.round(lag));
        }
        requests.lateResponses.length = 0;
        if (isReportDue) this.report();
        if (requests.backlog !== null) requests.backlog.sample(now);
      } catch {
        if (isReportDue) join.sendText('{"ood":"alive"}'); // silence would look like a blocked event loop
      }
    }, SAMPLE_MILLISECONDS);
    timer.unref();
  }

  report() {
    if (this.requests.idle !== null) this.requests.idle.sample();
    this.requests.sent.countAll();
    const numbers = this.numbers();
    const text = JSON.stringify(numbers);
    this.unsent++;
    const due = text !== this.last || this.unsent >= REPORTS_PER_HEARTBEAT;
    if (!due || this.join.backlog > MAX_BACKLOG_BYTES) return;
    const loop = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(loop, this.loop);
    const busy = Math.round(utilization * 100) / 100 || 0; // NaN when no time has passed
    this.loop = loop;
    const failed = this.requests.failures.take();
    const { frozen } = this;
    this.join.send({ ood: 'stats', ...numbers, rss: this.memory(), lag: Math.round(this.lag), busy, failed, frozen });
    this.last = text;
    this.unsent = 0;
    this.lag = 0;
    this.frozen = undefined;
  }

  memory() {
    try {
      this.rss = process.memoryUsage.rss();
    } catch {
      // It reads /proc, which fails when the app is out of descriptors. Keep the last value.
    }
    return this.rss;
  }

  numbers() {
    let connections = 0;
    for (const server of this.servers.open) connections += server._connections;
    const { counts, inFlight, handed, piped, sessions } = this.requests;
    const numbers = { ...counts, inFlight, connections, handed: handed.numbers(), piped: piped.numbers() };
    if (sessions.foreign > 0) numbers.sessions = [sessions.own, sessions.foreign];
    const slow = this.flight.slow();
    return slow.length > 0 ? { ...numbers, slow, unanswered: this.flight.unanswered(slow) } : numbers;
  }
}

/** Answer ood's request for the counts up to now. */
const report = (_, member) => member.stats.report();

module.exports = { FREEZE_MILLISECONDS, Failures, Meter, Stats, report };
