'use strict';
/**
 * Keeps ood's own exceptions from the app. In a timer, listener or hook, one would end the process.
 *
 * Never call the app's code through these: its exceptions are its own to handle.
 */

/**
 * Return a function that ignores the exceptions of `work`.
 * @template {any[]} A
 * @param {(...args: A) => void} work
 * @returns {(...args: A) => void}
 */
function guarded(work) {
  return (...args) => {
    try {
      work(...args);
    } catch {
      // Only a measurement is lost.
    }
  };
}

// Taken now, because apps may replace the timers with fake ones.
const { clearInterval, clearTimeout } = require('timers');
const { setTimeout: after, setInterval: every, setImmediate: soon } = require('timers');

/** @type {WeakSet<object>} */
const timers = new WeakSet();

/** @type {<T extends object>(timer: T) => T} */
const own = (timer) => {
  timers.add(timer);
  return timer;
};
/** @type {(timer: object) => boolean} */
const isOwnTimer = (timer) => timers.has(timer);

/** @type {(work: () => void, ms: number) => NodeJS.Timeout} */
const setTimeout = (work, ms) => own(after(guarded(work), ms));
/** @type {(work: () => void, ms: number) => NodeJS.Timeout} */
const setInterval = (work, ms) => own(every(guarded(work), ms));
/** @type {(work: () => void) => NodeJS.Immediate} */
const setImmediate = (work) => own(soon(guarded(work)));

module.exports = {
  clearInterval,
  clearTimeout,
  guarded,
  isOwnTimer,
  setImmediate,
  setInterval,
  setTimeout,
};
