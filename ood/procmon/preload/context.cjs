'use strict';
/** Tells for which request code is running. The hooks slow every promise down, so use them only briefly. */
const { createHook, executionAsyncResource } = require('async_hooks');
const { channel } = require('diagnostics_channel');
const { promiseHooks } = require('v8');
const { pathOf } = require('./flight.cjs');
const { guarded, setImmediate } = require('./guarded.cjs');

/** @typedef {import('http').IncomingMessage} Request */
/** @typedef {import('http').ServerResponse} Response */
/**
 * @typedef {object} Observer
 * @property {(context: Context, request: Request, response: Response) => void} [request] before the app sees it
 * @property {(context: Context, id: number, type: string, trigger: number, resource: object) => void} [created]
 * @property {(context: Context | undefined, resource: object) => void} [before] a callback begins
 * @property {() => void} [after]
 * @property {(id: number) => void} [resolved] a promise has settled
 */

/** As arguments, these take 128 KB of the stack: more than a recursion needs between two checks. */
const STACK_RESERVE = new Array(16384).fill(0);
const PROMISES_PER_CHECK = 32;

let promises = 0;
/** @type {Function | null} */
let stopChecking = null;
const kContext = Symbol('ood.context');
const requests = channel('http.server.request.start');
/** @type {Set<Observer>} */
const observers = new Set();

/** Identifies a request. Sockets and timers may keep this for long, so it doesn't keep the request alive. */
class Context {
  /**
   * @param {Request} request
   * @param {Response} response
   */
  constructor(request, response) {
    this.method = String(request.method);
    this.path = pathOf(request.url);
    this.response = new WeakRef(response);
  }

  get ended() {
    const response = this.response.deref();
    return response === undefined || response.writableEnded || response.destroyed;
  }
}

/** @returns {Context | undefined} */
function current() {
  return /** @type {any} */ (executionAsyncResource())[kContext];
}

/**
 * Make an async resource's callbacks belong to a request.
 * @param {any} resource
 * @param {Context | undefined} context
 */
function assign(resource, context) {
  resource[kContext] = context;
}

const hook = createHook({
  init: guarded((id, type, trigger, resource) => {
    const context = current();
    if (context === undefined) return;
    assign(resource, context);
    for (const observer of observers) observer.created?.(context, id, type, trigger, resource);
  }),
  before: guarded(() => {
    for (const observer of observers) observer.before?.(current(), executionAsyncResource());
  }),
  after: guarded(() => {
    for (const observer of observers) observer.after?.();
  }),
  promiseResolve: guarded((id) => {
    for (const observer of observers) observer.resolved?.(id);
  }),
});

function enableHooks() {
  stopChecking?.();
  hook.enable();
  stopChecking = promiseHooks.onInit(checkStack);
}

function disableHooks() {
  stopChecking?.();
  stopChecking = null;
  hook.disable();
}

/**
 * Suspend the hooks if the stack is nearly full. Before Node 20.20, 22.22 and 24.13, an overflow inside a hook ends the
 * process even if the app would catch it.
 */
function checkStack() {
  if (++promises % PROMISES_PER_CHECK !== 0) return;
  try {
    Reflect.apply(Function.prototype, null, STACK_RESERVE);
  } catch {
    disableHooks();
    // Enabling any hook makes Node drop its unused ones now, rather than in a microtask.
    const empty = createHook({ after() {} }).enable();
    empty.disable();
    setImmediate(() => observers.size > 0 && enableHooks());
  }
}

const onRequest = guarded((/** @type {any} */ { request, response }) => {
  const context = new Context(request, response);
  assign(executionAsyncResource(), context);
  for (const observer of observers) observer.request?.(context, request, response);
});

/**
 * Follow the requests that begin from now on; return a function that ends this.
 * @param {Observer} observer
 */
function follow(observer) {
  if (observers.size === 0) {
    enableHooks();
    requests.subscribe(onRequest);
  }
  observers.add(observer);
  return () => {
    if (!observers.delete(observer) || observers.size > 0) return;
    disableHooks();
    requests.unsubscribe(onRequest);
  };
}

module.exports = { Context, assign, current, follow };
