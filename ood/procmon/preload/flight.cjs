'use strict';
/**
 * Records the requests in flight, so that ood can name them after a crash.
 *
 * There are three ways, from cheapest to most reliable: slow requests are listed in `stats`; on exit, all are written
 * to a file; and after a death that skipped the exit handlers, ood has each request journaled before the app sees it.
 */
const fs = require('fs');
const path = require('path');
const { isMainThread } = require('worker_threads');
const { httpSockets } = require('./internals.cjs');
const { guarded } = require('./guarded.cjs');

/** Requests older than this are listed in `stats`. */
const SLOW_MILLISECONDS = 1000;
/** Long polls end sooner, so that no proxy cuts them off. */
const UNANSWERED_MILLISECONDS = 150000;
/** Maximum number of requests in `stats`, and in a crash report. */
const MAX_SLOW = 8;
const MAX_REPORTED = 32;
const METHOD_LENGTH = 20;
const PATH_LENGTH = 200;
const MESSAGE_LENGTH = 1000;
const STACK_LENGTH = 2000;
/** An uncaught exception that the app survived for this long is not the cause of its exit. */
const FATAL_MILLISECONDS = 30000;
/** Minimum interval between snapshots, for apps that survive a stream of uncaught exceptions. */
const SNAPSHOT_MILLISECONDS = 1000;
/** Layout of the journal: one fixed-size slot per request in flight. */
const SLOTS = 64;
const SLOT_BYTES = 256;
/** The inspector's default port, and the range for a random one to use instead. */
const INSPECTOR_PORT = 9229;
const FIRST_PORT = 16384;
const PORTS = 16384;
/** On a socket: its slot in the journal. */
const kSlot = Symbol('ood.slot');
/** On `process`: lists the requests. ood calls it through the inspector when the process hangs. */
const kFlight = Symbol.for('ood.flight');

// Apps may replace these with fakes.
const { openSync, writeSync, writeFileSync, closeSync } = fs;
const { performance } = globalThis;

class FlightRecorder {
  constructor(servers, requests, env) {
    this.servers = servers;
    this.requests = requests;
    this.file = path.join(path.dirname(env.OOD_JOIN), `last-${process.pid}`);
    this.fatal = null; // the last uncaught exception
    if (!isMainThread) return;
    // ood may have to inspect several processes at once.
    if (process.debugPort === INSPECTOR_PORT) process.debugPort = FIRST_PORT + Math.floor(Math.random() * PORTS);
    Object.defineProperty(process, kFlight, { value: () => JSON.stringify(this.list(MAX_REPORTED)) });
    process.on('uncaughtExceptionMonitor', guarded((error) => this.onUncaught(error)));
    process.on('exit', guarded((code) => this.writeReport(code)));
  }

  /** Return `[method, path, age in ms]` for the newest requests. */
  list(limit) {
    return this.all()
      .sort((a, b) => a[2] - b[2])
      .slice(0, limit);
  }

  /** Like `list`, for slow requests, oldest first. */
  slow() {
    if (this.requests.inFlight === 0) return [];
    const slow = this.all().filter((entry) => entry[2] > SLOW_MILLISECONDS);
    return slow.sort((a, b) => b[2] - a[2]).slice(0, MAX_SLOW);
  }

  /** Return some of the requests that have waited very long for a response to begin. `slow` is from `slow()`. */
  unanswered(slow) {
    if (slow[0][2] <= UNANSWERED_MILLISECONDS) return undefined;
    const waiting = this.all((response) => response.req.complete && !response.headersSent);
    return waiting.filter((entry) => entry[2] > UNANSWERED_MILLISECONDS).slice(0, MAX_SLOW);
  }

  /** Like `list`, for the requests that began between two times; each gets the age `ms`. */
  begunBetween(from, until, ms) {
    const responses = this.requests.begunBetween(from, until).slice(0, MAX_SLOW);
    return responses.map((response) => [methodOf(response.req), pathOf(this.requests.target(response)), ms]);
  }

  all(isWanted = () => true) {
    const found = [];
    const now = performance.now();
    for (const socket of httpSockets(this.servers.open)) {
      const response = socket._httpMessage;
      if (!response || !response.req || !isWanted(response)) continue;
      const age = Math.round(now - this.requests.since(socket));
      found.push([methodOf(response.req), pathOf(this.requests.target(response)), age]);
    }
    return found;
  }

  onUncaught(error) {
    const at = performance.now();
    if (this.fatal !== null && at - this.fatal.at < SNAPSHOT_MILLISECONDS) return;
    this.fatal = null; // anything can be thrown, so describing it may fail
    this.fatal = { at, error: describeError(error), requests: this.list(MAX_REPORTED) };
  }

  writeReport(code) {
    const { fatal } = this;
    const recent = fatal !== null && performance.now() - fatal.at < FATAL_MILLISECONDS;
    const requests = recent ? fatal.requests : this.list(MAX_REPORTED);
    if (code === 0 && !recent && requests.length === 0) return;
    writeFileSync(this.file, JSON.stringify({ error: recent ? fatal.error : null, requests }), { mode: 0o600 });
  }

  /** Start or stop the journal. */
  setRecording(on) {
    if (on === (this.requests.journal !== null) || !isMainThread) return;
    if (!on) {
      closeSync(this.requests.journal.descriptor);
      this.requests.journal = null;
      return;
    }
    try {
      this.requests.journal = new Journal(openSync(this.file, 'w', 0o600));
    } catch {
      // The disk is probably full; carry on without a journal.
    }
  }
}

/** A file that lists the requests in flight at all times. */
class Journal {
  constructor(descriptor) {
    this.descriptor = descriptor;
    this.buffer = Buffer.alloc(SLOT_BYTES);
    this.zero = Buffer.alloc(1);
    this.free = Array.from({ length: SLOTS }, (_, index) => index);
  }

  begin(socket, request) {
    const slot = socket[kSlot] >= 0 ? socket[kSlot] : this.free.pop();
    if (slot === undefined) return;
    socket[kSlot] = slot;
    const length = this.buffer.fill(0).write(`${methodOf(request)} ${pathOf(request.url)}\n`, 'latin1');
    this.write(this.buffer, length, slot);
  }

  end(socket) {
    const slot = socket[kSlot];
    if (!(slot >= 0)) return;
    socket[kSlot] = -1;
    this.free.push(slot);
    this.write(this.zero, 1, slot);
  }

  write(buffer, length, slot) {
    try {
      writeSync(this.descriptor, buffer, 0, length, slot * SLOT_BYTES);
    } catch {
      // The disk is full; the slot keeps its old content.
    }
  }
}

function methodOf(request) {
  return String(request.method).slice(0, METHOD_LENGTH);
}

/** Strip the query, which may contain secrets. */
function pathOf(target) {
  return String(target)
    .replace(/[?#].*$/s, '')
    .slice(0, PATH_LENGTH);
}

/** The dots let ood mask a secret of which only the beginning is left; see ood/text/truncation.py. */
function cut(text, length) {
  return text.length > length ? `${text.slice(0, length - 3)}...` : text;
}

function describeError(error) {
  const text = (value, length) => (value === undefined || value === null ? '' : cut(String(value), length));
  if (error === null || typeof error !== 'object') return { message: text(error, MESSAGE_LENGTH) };
  return {
    name: text(error.name, 100),
    message: text(error.message, MESSAGE_LENGTH),
    code: text(error.code, 100),
    stack: text(error.stack, STACK_LENGTH),
  };
}

module.exports = { FlightRecorder, pathOf };
