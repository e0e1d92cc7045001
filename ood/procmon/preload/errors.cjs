'use strict';
/** Captures the errors of failed requests for a short time; see ood/diagnostics/errors/capture.py. */
const { channel } = require('diagnostics_channel');
const { inspect } = require('util');
const { observeCalls } = require('./calls.cjs');
const { current, follow } = require('./context.cjs');
const { clearTimeout, guarded, setTimeout } = require('./guarded.cjs');

/** Limits of a reply, which must match ood's. */
const REQUESTS_PER_ROUTE = 3;
const REQUESTS_MAX = 15;
const ERRORS_MAX = 3; // each of thrown, rejected and reported ones
const CALLS_MAX = 3;
const TEXT_LENGTH = 6000;
/** Express logs an error just after its response. */
const SETTLE_MILLISECONDS = 50;
/** Promises kept of a request, and the time for finding the rejected ones. The outer ones come first. */
const PROMISES_MAX = 2000;
const SEARCH_MILLISECONDS = 25;
/** Pauses on exceptions between two calls from ood; each takes some milliseconds. */
const PAUSES_MAX = 30;
/** Enough to get from a response's head through a framework to the app's code. */
const ORIGIN_FRAMES = 20;

const { performance } = globalThis;
const fastifyErrors = channel('tracing:fastify.request.handler:error');

/**
 * @typedef {import('./context.cjs').Context} Context
 * @typedef {{pattern: RegExp, wantsExceptions: boolean, taken: number}} Route
 * @typedef {{reported: string[], thrown: string[], promises: object[] | null, origin: string,
 *   calls: Map<string, import('./calls.cjs').FailedCall>}} Findings
 */

/** @type {Capture | null} */
let running = null;

/**
 * Call `before` ahead of each call of a method; return a function that undoes this, unless it was wrapped again since.
 * @param {any} object
 * @param {string} name
 * @param {(first: any) => void} before
 */
function tap(object, name, before) {
  const original = object[name];
  const wasOwn = Object.hasOwn(object, name);
  const observe = guarded(before);
  /** @type {(this: unknown, ...args: unknown[]) => unknown} */
  const tapped = function (...args) {
    observe(args[0]);
    return Reflect.apply(original, this, args);
  };
  object[name] = tapped;
  return () => {
    if (object[name] !== tapped) return;
    if (wasOwn) object[name] = original;
    else delete object[name];
  };
}

/**
 * Return a pattern for at least the requests of a route such as `GET /items/:id`; ood sorts out the others.
 * @param {string} route
 */
function patternOf(route) {
  const [start] = route.split('*');
  const parts = start
    .split('/')
    .map((part) => (/[:%]/.test(part) ? '[^/]*' : part.replace(/\W/g, '\\$&')));
  return new RegExp(`^${parts.join('/')}${start === route ? '/?$' : ''}`);
}

/**
 * @param {string[]} stacks
 * @param {string} stack
 */
function remember(stacks, stack) {
  const text = stack.slice(0, TEXT_LENGTH);
  if (!stacks.includes(text) && stacks.push(text) > ERRORS_MAX) stacks.shift();
}

/**
 * Return the errors of rejected promises. Unlike a handler, `inspect` doesn't mark a rejection as handled.
 * @param {object[]} promises
 */
function rejections(promises) {
  const options = {
    customInspect: false,
    showProxy: true,
    maxStringLength: 0,
    maxArrayLength: 1,
    compact: false,
  };
  const deadline = performance.now() + SEARCH_MILLISECONDS;
  /** @type {string[]} */
  const stacks = [];
  for (const promise of promises) {
    if (performance.now() > deadline) break;
    if (!inspect(promise, { ...options, depth: 0 }).includes('<rejected>')) continue;
    const [, error] = inspect(promise, { ...options, depth: 2 }).split(
      /<rejected> |,\n {2}\[?Symbol\(/
    );
    remember(stacks, error);
  }
  return stacks;
}

/**
 * Mask the words of an error's message that are values of the request's query.
 * @param {string} stack
 * @param {string} url
 */
function withoutQueryValues(stack, url) {
  const values = new Set(new URLSearchParams(url.split('?')[1]).values());
  return stack.replace(/ {4}at .*|[\p{L}\d_-]{3,}/gu, (word) => (values.has(word) ? '***' : word));
}

function currentStack() {
  const limit = Error.stackTraceLimit;
  Error.stackTraceLimit = ORIGIN_FRAMES;
  try {
    return String(new Error().stack).slice(0, TEXT_LENGTH);
  } finally {
    Error.stackTraceLimit = limit;
  }
}

class Capture {
  constructor() {
    /** @type {Route[]} */
    this.routes = [];
    /** @type {WeakMap<object, Findings>} by context, and by request */
    this.findings = new WeakMap();
    /** @type {object[]} */
    this.failed = [];
    /** @type {ReturnType<typeof import('./exceptions.cjs').observeExceptions>} */
    this.exceptions = null;
    this.pauses = 0;
    this.suspects = 0; // requests in flight whose exceptions are wanted
    /** @type {NodeJS.Timeout | undefined} */
    this.lease = undefined;
    /** @type {(() => void)[]} */
    this.cleanups = [];
  }

  start() {
    const onFastify = guarded((/** @type {any} */ { request, error }) =>
      this.onReport(request.raw, error.stack)
    );
    const onThread = guarded(() => this.closeDebugger());
    this.cleanups.push(
      observeCalls((context) => this.findings.get(context)?.calls),
      follow({
        request: this.onRequest.bind(this),
        created: (context, _id, type, _trigger, resource) =>
          type === 'PROMISE' && this.onPromise(context, resource),
      })
    );
    for (const stream of [process.stdout, process.stderr]) {
      this.cleanups.push(tap(stream, 'write', (chunk) => this.onReport(current(), chunk)));
    }
    fastifyErrors.subscribe(onFastify);
    process.on('worker', onThread);
    this.cleanups.push(
      () => fastifyErrors.unsubscribe(onFastify),
      () => process.off('worker', onThread)
    );
  }

  /**
   * @param {Record<string, boolean>} routes
   * @param {number} seconds
   */
  renew(routes, seconds) {
    clearTimeout(this.lease);
    this.lease = setTimeout(() => this.stop(), seconds * 1000).unref();
    this.pauses = 0;
    this.routes = Object.keys(routes).map((name) => ({
      pattern: patternOf(name),
      wantsExceptions: routes[name],
      taken: 0,
    }));
    if (!Object.values(routes).includes(true)) this.closeDebugger();
    else
      this.exceptions ??= require('./exceptions.cjs').observeExceptions((stack) =>
        this.onException(stack)
      );
  }

  stop() {
    running = null;
    clearTimeout(this.lease);
    for (const cleanup of [() => this.closeDebugger(), ...this.cleanups]) guarded(cleanup)();
  }

  closeDebugger() {
    this.exceptions?.close();
    this.exceptions = null;
  }

  arm() {
    this.exceptions?.arm(this.suspects > 0 && this.pauses < PAUSES_MAX);
  }

  /**
   * @param {Context} context
   * @param {import('http').IncomingMessage} request
   * @param {import('http').ServerResponse} response
   */
  onRequest(context, request, response) {
    const { method, path } = context;
    const route = this.routes.find(
      (one) => one.taken < REQUESTS_PER_ROUTE && one.pattern.test(`${method} ${path}`)
    );
    if (!route) return;
    const url = String(request.url);
    /** @type {Findings} */
    const found = { reported: [], thrown: [], promises: [], origin: '', calls: new Map() };
    const withExceptions = route.wantsExceptions;
    this.findings.set(context, found).set(request, found);
    tap(response, 'writeHead', (status) => {
      if (status < 500) found.promises = null;
      else if (withExceptions) found.origin = currentStack();
    });
    /** @param {object[]} promises */
    const settle = (promises) => {
      const errors = [...found.thrown, ...rejections(promises), ...found.reported];
      const failure = {
        method,
        path,
        status: Number(response.statusCode),
        errors: errors.map((stack) => withoutQueryValues(stack, url)),
        origin: found.origin,
        calls: [...found.calls.values()].slice(-CALLS_MAX),
        withExceptions,
      };
      if (this.failed.length < REQUESTS_MAX) this.failed.push(failure);
    };
    const onClose = () => {
      this.suspects -= Number(withExceptions);
      this.arm();
      const isWanted = response.statusCode >= 500 && route.taken++ < REQUESTS_PER_ROUTE;
      const promises = found.promises ?? [];
      if (isWanted) setTimeout(() => settle(promises), SETTLE_MILLISECONDS).unref();
      found.promises = null;
    };
    response.once('close', guarded(onClose));
    this.suspects += Number(withExceptions);
    this.arm();
  }

  /**
   * @param {object | null | undefined} owner a context or a request
   * @param {unknown} text
   */
  onReport(owner, text) {
    const found = owner && this.findings.get(owner);
    if (found && typeof text === 'string' && / {4}at |Error: E[A-Z]+: /.test(text))
      remember(found.reported, text);
  }

  /** @param {string} stack */
  onException(stack) {
    this.pauses++;
    this.arm();
    const context = current();
    const found = context && this.findings.get(context);
    if (found && stack) remember(found.thrown, stack);
  }

  /**
   * @param {Context} context
   * @param {object} promise
   */
  onPromise(context, promise) {
    const promises = this.findings.get(context)?.promises;
    if (promises && promises.length < PROMISES_MAX) promises.push(promise);
  }
}

/**
 * Start, renew or end the capture; return the failed requests since the previous call.
 * @param {{routes: Record<string, boolean>, seconds: number}} request
 */
function capture({ routes, seconds }) {
  const requests = running?.failed.splice(0) ?? [];
  if (Object.keys(routes).length === 0) {
    running?.stop();
    return { requests };
  }
  const isNew = running === null;
  running ??= new Capture();
  running.renew(routes, seconds); // first, so that the lease also ends a start that fails
  if (isNew) running.start();
  return { requests };
}

module.exports = { capture };
