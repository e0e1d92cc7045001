'use strict';
/** Observes exceptions that the app catches itself, through V8's debugger on the same thread and without a port. */
const inspector = require('inspector');
const { getHeapSpaceStatistics } = require('v8');
const { hasStartedThreads } = require('./start.cjs');

/** Nested causes to follow. */
const CAUSES_MAX = 3;

const PAUSE_MILLISECONDS_MAX = 200;
/** Starting the debugger hashes all source code and walks the heap. These were measured on a slow server. */
const NODE_MILLISECONDS = 60;
const MILLISECONDS_PER_MODULE = 0.15;
/** @type {Record<string, number>} The source code of a bundle is a large object. */
const MILLISECONDS_PER_MB = { old_space: 2, large_object_space: 25 };

function expectedPauseMs() {
  return getHeapSpaceStatistics().reduce(
    (sum, space) =>
      sum + (space.space_used_size / 2 ** 20) * (MILLISECONDS_PER_MB[space.space_name] ?? 0),
    NODE_MILLISECONDS + Object.keys(require.cache).length * MILLISECONDS_PER_MODULE
  );
}

/** With a second session, from a port or another thread, Node would wait for that one to end each pause. */
function isAlone() {
  return inspector.url() === undefined && !hasStartedThreads();
}

class ExceptionObserver {
  /** @param {(stack: string) => void} onException called in the thrower's context; with '' for what isn't an error */
  constructor(onException) {
    this.onException = onException;
    this.isArmed = false;
    this.session = new inspector.Session();
    this.session.connect();
    this.session.on('Debugger.paused', ({ params }) => this.onPause(params));
    this.session.post('Debugger.enable', { maxScriptsCacheSize: 0 });
    this.session.post('Debugger.setBreakpointsActive', { active: false }); // ignore `debugger` statements
  }

  /** @param {boolean} isArmed */
  arm(isArmed) {
    if (isArmed === this.isArmed) return;
    this.isArmed = isArmed;
    this.session.post('Debugger.setPauseOnExceptions', { state: isArmed ? 'all' : 'none' });
  }

  /** @param {{reason: string, data?: any}} pause */
  onPause({ reason, data }) {
    if (reason !== 'exception' && reason !== 'promiseRejection') return;
    try {
      this.onException(this.describe(data, CAUSES_MAX));
      this.session.post('Debugger.resume'); // releases the objects that V8 has kept for the pause
    } catch {
      // The app must not notice.
    }
  }

  /**
   * Return an error's stack and those of its causes, without running any getter.
   * @param {inspector.Runtime.RemoteObject | undefined} error
   * @param {number} causes
   * @returns {string}
   */
  describe(error, causes) {
    if (error?.subtype !== 'error' || !error.objectId) return '';
    let cause = '';
    this.session.post(
      'Runtime.getProperties',
      { objectId: error.objectId, ownProperties: true },
      (_, reply) => {
        const inner = reply?.result.find(({ name }) => name === 'cause' || name === 'original');
        if (causes > 0) cause = this.describe(inner?.value, causes - 1);
      }
    );
    // A stack may have no frames, as that of fetch().
    return `${error.description}\n    at <thrown>${cause && `\n[cause]: ${cause}`}`;
  }

  close() {
    this.session.disconnect();
  }
}

/**
 * Start observing; return null if that isn't safe in this process, or would block it for too long.
 * @param {(stack: string) => void} onException
 */
function observeExceptions(onException) {
  return isAlone() && expectedPauseMs() <= PAUSE_MILLISECONDS_MAX
    ? new ExceptionObserver(onException)
    : null;
}

module.exports = { observeExceptions };
