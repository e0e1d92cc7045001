'use strict';
/**
 * Tells ood whether a worker on probation could still fail by merely waiting. Whatever isn't known to be harmless counts
 * as work. `ood/procmon/rolling/probation.py` asks, and examines the threads and processes.
 */
const { AsyncResource, createHook } = require('async_hooks');
const { Socket } = require('net');
const { promiseHooks } = require('v8');
const { isMainThread } = require('worker_threads');
const { clearTimeout, guarded, isOwnTimer, setTimeout } = require('./guarded.cjs');
const { Conversation } = require('./replies.cjs');

/** The watch ends by itself after this time, because ood asks only a process that listens. */
const WATCH_MILLISECONDS = 30000;
/** Timers and connections to remember. A process that creates more is far from idle. */
const RESOURCES_MAX = 10000;
/** Kinds of async resources that need no record. Any other kind, such as a child or a thread, ends the watch. */
const HARMLESS = new RegExp(
  `^(${[
    'PROMISE|TickObject|Microtask', // done before ood's question is read
    'FSREQ.+|FILEHANDLECLOSEREQ|GET(ADDR|NAME)INFOREQWRAP|.+CONNECTWRAP|WRITEWRAP|SHUTDOWNWRAP', // Node lists these
    '.+REQUEST|ZLIB|CustomGC|undefined', // they compute in a thread, which ood sees; the last two are SWC's
    '(TCP|PIPE)(SERVER)?WRAP|TLSWRAP|HTTPINCOMINGMESSAGE', // outgoing connections are followed separately
    'FILEHANDLE|DIRHANDLE|TTYWRAP|SIGNALWRAP|DNSCHANNEL|MESSAGEPORT|ELDHISTOGRAM', // they do nothing by themselves
  ].join('|')})$`
);
/** Native addons that only compute what they are asked to. Next.js loads them for its configuration and images. */
const PASSIVE_ADDON = /\/node_modules\/(@next\/swc-|@img\/sharp-)[^/]+\/(lib\/)?[^/]+$/;

/**
 * Enable an async hook for all resources but promises. V8 would never again optimize those as well as before, and only
 * recent versions of Node have `trackPromises`.
 * @param {(id: number, type: string, trigger: number, resource: object) => void} init
 */
function enableHook(init) {
  const original = promiseHooks.createHook;
  promiseHooks.createHook = () => () => {};
  try {
    return createHook(/** @type {any} */ ({ init, trackPromises: false })).enable();
  } finally {
    promiseHooks.createHook = original;
  }
}

class Watch {
  constructor() {
    /** @type {Map<any, number>} timers and immediates, with the time of their creation */
    this.timers = new Map();
    /** @type {Map<any, Conversation>} by outgoing socket */
    this.connections = new Map();
    /** @type {(() => void)[]} */
    this.cleanups = [];
  }

  start() {
    const limit = setTimeout(end, WATCH_MILLISECONDS).unref();
    this.cleanups.push(() => clearTimeout(limit));
    const hook = enableHook(guarded((_id, type, _trigger, made) => this.created(type, made)));
    this.cleanups.push(() => hook.disable());
    // Neither a native addon's work nor the timeout of `waitAsync` is an async resource.
    this.after(process, 'dlopen', (_process, _module, file) => {
      if (!PASSIVE_ADDON.test(file)) end();
    });
    this.after(Atomics, 'waitAsync', end);
    this.after(Socket.prototype, 'connect', (socket) =>
      this.connections.set(socket, new Conversation())
    );
    this.after(Socket.prototype, 'write', (socket, data, encoding) =>
      this.conversation(socket)?.add('sent', data, encoding)
    );
    this.after(Socket.prototype, 'push', (socket, data, encoding) =>
      this.conversation(socket)?.add('received', data ?? '', encoding)
    );
  }

  /**
   * Call `observe` after each call of a method, until the watch ends.
   * @param {any} owner
   * @param {string} name
   * @param {(self: any, ...args: any[]) => void} observe
   */
  after(owner, name, observe) {
    const original = owner[name];
    if (original === undefined) return;
    const isInherited = !Object.getOwnPropertyDescriptor(owner, name);
    const notify = guarded(observe);
    /** @type {(this: any, ...args: any[]) => any} */
    const observed = function (...args) {
      const result = Reflect.apply(original, this, args);
      if (watch !== null) notify(this, ...args);
      return result;
    };
    owner[name] = observed;
    this.cleanups.push(() => {
      if (owner[name] !== observed) return; // another module has wrapped it since
      if (isInherited) delete owner[name];
      else owner[name] = original;
    });
  }

  /**
   * @param {string} type
   * @param {object} resource
   */
  created(type, resource) {
    if (type === 'Timeout' || type === 'Immediate') this.timers.set(resource, process.uptime());
    else if (!(resource instanceof AsyncResource) && !HARMLESS.test(type)) end();
    if (this.timers.size + this.connections.size > RESOURCES_MAX) end();
  }

  /**
   * Return an outgoing socket's conversation, which begins anew if TLS takes the connection over.
   * @param {any} socket
   */
  conversation(socket) {
    if (this.connections.delete(socket._parent)) this.connections.set(socket, new Conversation());
    return this.connections.get(socket);
  }

  hasWorkUnderWay() {
    if (/** @type {any} */ (process)._getActiveRequests().length > 0) return true;
    return [...this.connections].some(([socket, conversation]) => {
      if (socket.destroyed) return false;
      const handle = socket._handle?._parent ?? socket._handle;
      return socket.writableEnded || !conversation.isAnswered(handle?.hasRef() !== false);
    });
  }

  /**
   * Return the app's timers that fire within some time, whether or not they keep the process alive.
   * @param {number} ms
   */
  dueTimers(ms) {
    const probe = /** @type {any} */ (setTimeout(() => {}, 1)); // timers have a clock of their own
    const horizon = probe._idleStart + ms;
    clearTimeout(probe);
    return [...this.timers.keys()].filter((timer) => {
      const isLater = timer._idleStart + timer._idleTimeout > horizon;
      return !timer._destroyed && !isLater && !isOwnTimer(timer);
    });
  }

  /** @param {any} timer */
  hasRepeated(timer) {
    const ageMs = 1000 * (process.uptime() - Number(this.timers.get(timer)));
    return timer._repeat > 0 && ageMs > timer._repeat;
  }
}

/** @type {Watch | null} */
let watch = null;

function begin() {
  if (!isMainThread || !promiseHooks) return;
  watch = new Watch();
  try {
    watch.start();
  } catch {
    end();
  }
}

/** Remove all hooks. */
function end() {
  const cleanups = watch?.cleanups ?? [];
  watch = null;
  for (const cleanup of cleanups) guarded(cleanup)();
}

/**
 * Return what the process is doing; `Activity` in probation.py explains the words.
 * @param {{ms: number}} request the rest of the probation
 */
function activity({ ms }) {
  const current = watch;
  if (current === null) return 'unknown';
  if (current.hasWorkUnderWay()) return 'busy';
  const due = current.dueTimers(ms);
  if (due.length === 0) return 'settled';
  return due.every((timer) => current.hasRepeated(timer)) ? 'ticking' : 'busy';
}

module.exports = { activity, begin, end };
