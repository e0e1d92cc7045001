'use strict';
/** Asks V8 for a full garbage collection. */

/**
 * Begin an incremental collection; `gc()` and the inspector would block the app throughout.
 * @param {'default' | 'eager'} execution within 20 s, or now, which Node 20 may finish in one pause
 * @returns {Promise<void>} fulfilled when it is over
 */
function collectGarbage(execution) {
  const { emitWarning } = process;
  const ignore = () => {};
  process.emitWarning = ignore; // keeps an ExperimentalWarning out of the app's log
  try {
    const options = /** @type {import('vm').MeasureMemoryOptions} */ ({ execution });
    return require('vm').measureMemory(options).then(ignore, ignore);
  } finally {
    process.emitWarning = emitWarning;
  }
}

module.exports = { collectGarbage };
