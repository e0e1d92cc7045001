'use strict';
/** Traces all requests of a process for some seconds: which of them runs when, and which event woke it. */
const { AsyncResource } = require('async_hooks');
const { performance } = require('perf_hooks');
const { isPromise } = require('util').types;
const { CallSites } = require('./callsites.cjs');
const { follow } = require('./context.cjs');
const { Outgoing } = require('./outgoing.cjs');
const { Trace } = require('./trace.cjs');
const { clearInterval, setInterval } = require('./guarded.cjs');

/** Requests and background work that take less aren't reported. */
const NOTABLE_MILLISECONDS = 100;
/** Limit for each of these; must match ood/diagnostics/slowness/core/messages.py. */
const REPORTED_MAX = 1000;
/** Tracing ends early after this many callbacks, which limits its cost to about a second and a few megabytes. */
const CALLBACKS_MAX = 500_000;
/** Time for capturing stacks, for each route: about a thousand stacks. */
const STACKS_MILLISECONDS = 50;
/** Interval at which finished requests are collected, and the event loop's progress is noted. */
const TURN_MILLISECONDS = 10;
/** A shorter wait for events means that some were ready already. */
const IDLE_MILLISECONDS_MIN = 0.05;
/** @type {[RegExp, string][]} kinds of work by the type of its async resource */
const JOBS = [
  [/^(FSREQ|FILEHANDLE)/, 'files'],
  [/^(GETADDRINFO|GETNAMEINFO|QUERYWRAP)/, 'dns'],
  [/^(PROCESS|PIPE)WRAP$/, 'process'],
  [/^(?!HTTP)[A-Z\d]+REQUEST$|^(ZLIB|WORKER|MESSAGEPORT)$/, 'thread'],
  [/^(?!Timeout$|Immediate$|TickObject$).*[a-z]/, 'addon'],
];

/** @typedef {import('./context.cjs').Context} Context */

class Tracer {
  /**
   * @param {string[]} routes the patterns of the routes whose call sites are wanted
   * @param {() => void} onFull
   */
  constructor(routes, onFull) {
    this.budgets = routes.map((route) => ({ segments: route.split('/'), ms: STACKS_MILLISECONDS }));
    this.otherBudget = { ms: STACKS_MILLISECONDS }; // a route may turn out to be slow only now
    this.onFull = onFull;
    /** @type {Map<Context | undefined, Trace>} */
    this.open = new Map();
    /** @type {ReturnType<Trace['report']>[]} */
    this.requests = [];
    /** @type {{id: number, ms: number}[]} callbacks outside requests that blocked the event loop */
    this.stalls = [];
    /** @type {WeakMap<object, import('./trace.cjs').Job>} */
    this.jobs = new WeakMap();
    /** @type {Map<number, CallSites>} */
    this.pooled = new Map();
    /** @type {(Trace | undefined)[]} for each of the nested callbacks that are running */
    this.stack = [];
    /** @type {number[]} pairs of a time and the id of the request or stall that ran from then on */
    this.timeline = [];
    this.ids = 0;
    this.callbacks = 0;
    this.background = { id: 0, ms: 0 };
    this.switched = performance.now();
    this.idleTime = performance.nodeTiming.idleTime;
    this.turns = [this.switched, this.switched];
    /** @type {import('./trace.cjs').Wakeup} */
    this.wakeup = { earliest: this.switched };
    this.outgoing = new Outgoing(
      () => this.stack.at(-1),
      (trace) => this.settle(trace)
    );
  }

  start() {
    this.timer = setInterval(() => this.turn(), TURN_MILLISECONDS).unref();
    this.unfollow = follow(this);
    this.outgoing.start();
  }

  stop() {
    clearInterval(this.timer);
    this.unfollow?.();
    this.outgoing.stop();
    for (const trace of this.open.values()) this.finish(trace);
  }

  turn() {
    this.stack = this.stack.slice(-1); // callbacks may have ended while the hooks were suspended
    this.turns = [this.turns[1], performance.now()];
    if (this.callbacks >= CALLBACKS_MAX || this.requests.length >= REPORTED_MAX) this.onFull();
    for (const trace of this.open.values()) {
      if (trace.context.ended) this.finish(trace);
    }
  }

  /**
   * @param {Context} context
   * @param {unknown} _request
   * @param {import('http').ServerResponse} response
   */
  request(context, _request, response) {
    if (this.open.size >= REPORTED_MAX) return;
    const segments = `${context.method} ${context.path}`.split('/');
    const budget = this.budgets.find(
      (route) =>
        route.segments.length === segments.length &&
        route.segments.every((part, index) => part === segments[index] || /[:*]/.test(part))
    );
    const trace = new Trace(
      context,
      response,
      ++this.ids,
      new CallSites(budget ?? this.otherBudget)
    );
    this.open.set(context, trace);
    this.charge();
    this.stack.splice(-1, 1, trace);
    this.enter();
  }

  /**
   * @param {Context} context
   * @param {number} id
   * @param {string} type
   * @param {number} trigger
   * @param {object} resource
   */
  created(context, id, type, trigger, resource) {
    const trace = this.open.get(context);
    if (trace === undefined) return;
    if (type === 'PROMISE') {
      if (trace.sites.promiseCreated(id, trigger)) this.pooled.set(id, trace.sites);
    } else if (!(resource instanceof AsyncResource)) {
      const kind = JOBS.find(([types]) => types.test(type))?.[1];
      const name = kind === 'thread' || kind === 'addon' ? type.replace(/REQUEST$/, '') : '';
      if (kind !== undefined) this.jobs.set(resource, { kind, name, trace });
    }
  }

  /** @param {number} id */
  resolved(id) {
    const sites = this.pooled.get(id);
    if (sites === undefined) return;
    for (const trace of this.open.values()) if (trace.sites === sites) this.settle(trace);
    sites.pooled.delete(id);
    this.pooled.delete(id);
  }

  /**
   * @param {Context | undefined} context
   * @param {object} resource
   */
  before(context, resource) {
    this.callbacks++;
    this.charge();
    this.stack.push(this.open.get(context));
    if (this.stack.length === 1 && !isContinuation(resource)) this.wake(resource);
    this.enter();
  }

  after() {
    this.charge();
    const trace = this.stack.pop();
    if (trace?.response.writableEnded) this.finish(trace);
    if (this.stack.length > 0) this.enter();
  }

  /** @param {object} resource the source of the event that the event loop begins to handle */
  wake(resource) {
    const { idleTime } = performance.nodeTiming;
    // An event that was ready two turns ago would have been handled in the previous one.
    const wasIdle = idleTime - this.idleTime >= IDLE_MILLISECONDS_MIN;
    const earliest = wasIdle ? this.switched : Math.max(this.wakeup.earliest, this.turns[0]);
    const connection = this.outgoing.connections.get(resource);
    this.idleTime = idleTime;
    this.wakeup = connection
      ? { earliest, trip: connection.receive() }
      : { earliest, job: this.jobs.get(resource) };
    if (this.background.ms >= NOTABLE_MILLISECONDS && this.stalls.length < REPORTED_MAX) {
      this.stalls.push(this.background);
    }
    this.background = { id: ++this.ids, ms: 0 };
  }

  /** Charge the time since the last switch to the code that was running. */
  charge() {
    const now = performance.now();
    const trace = this.stack.at(-1);
    if (trace !== undefined) {
      trace.cpuMs += now - this.switched;
      trace.accounted = now;
    } else if (this.stack.length > 0) {
      this.background.ms += now - this.switched;
    }
    this.switched = now;
  }

  enter() {
    const trace = this.stack.at(-1);
    const { id } = trace ?? this.background;
    if (id !== this.timeline.at(-1) && this.callbacks < CALLBACKS_MAX)
      this.timeline.push(this.switched, id);
    trace?.resume(this.switched, this.wakeup);
  }

  /** @param {Trace} trace */
  settle(trace) {
    if (!this.open.has(trace.context)) return;
    this.charge();
    trace.resume(this.switched, this.wakeup);
  }

  /** @param {Trace} trace */
  finish(trace) {
    this.settle(trace);
    if (!this.open.delete(trace.context)) return;
    const isNotable = trace.accounted - trace.began >= NOTABLE_MILLISECONDS && !trace.isStream;
    if (isNotable && this.requests.length < REPORTED_MAX) this.requests.push(trace.report());
  }

  /**
   * Return the id of the request or stall that was running at each sample of a CPU profile.
   * @param {import('inspector').Profiler.Profile} profile
   */
  owners({ startTime, timeDeltas = [] }) {
    const { timeline } = this;
    let time = startTime / 1000 - Number(process.hrtime.bigint()) / 1e6 + performance.now();
    let next = 0;
    return timeDeltas.map((delta) => {
      time += delta / 1000;
      while (next < timeline.length && timeline[next] <= time) next += 2;
      return next === 0 ? 0 : timeline[next - 1];
    });
  }
}

/**
 * Whether a callback continues the handling of an event, as those of promises and `nextTick` do.
 * @param {object} resource
 */
function isContinuation(resource) {
  return (
    isPromise(resource) ||
    resource instanceof AsyncResource ||
    ('callback' in resource && 'args' in resource)
  );
}

module.exports = { Tracer };
