'use strict';
/** Records CPU profiles and request traces. Each recording ends by its own timer, even if ood is gone. */
const { performance } = require('perf_hooks');
const { collectGarbage } = require('./collect.cjs');
const { clearTimeout, setTimeout } = require('./guarded.cjs');

const SAMPLE_MICROSECONDS = 5000;
/** Starting the profiler walks the heap; this is the measured time for a heap of small objects. */
const PAUSE_MILLISECONDS_PER_MB = 2.5;
/** It also visits all compiled functions; this is the time for those of Next.js. */
const PAUSE_MILLISECONDS_FOR_CODE = 100;

/** @type {{end: () => void, ended: Promise<unknown>} | null} */
let recording = null;

/** V8's CPU profiler, through a session inside the process, which opens no port. */
class Profiler {
  constructor() {
    const began = performance.now();
    this.session = new (require('inspector').Session)();
    this.session.connect();
    this.session.post('Profiler.enable');
    this.session.post('Profiler.setSamplingInterval', { interval: SAMPLE_MICROSECONDS });
    this.session.post('Profiler.start');
    this.pauseMs = performance.now() - began;
  }

  /** @returns {import('inspector').Profiler.Profile | undefined} */
  stop() {
    let profile;
    this.session.post('Profiler.stop', (_error, result) => (profile = result?.profile)); // replies at once
    this.session.disconnect();
    return profile;
  }
}

/** Estimate how long starting the profiler would block the process. Large objects cost next to nothing. */
function expectedPauseMs() {
  const spaces = require('v8').getHeapSpaceStatistics();
  const walked = spaces.filter((space) => !/large_object|^new/.test(space.space_name));
  const megabytes = walked.reduce((sum, space) => sum + space.space_used_size, 0) / 2 ** 20;
  return PAUSE_MILLISECONDS_FOR_CODE + megabytes * PAUSE_MILLISECONDS_PER_MB;
}

/** @typedef {{seconds: number, pauseMsMax: number | null, routes: string[] | null}} Order */

/**
 * @param {Order} order
 * @param {Promise<void>} ending
 */
async function measure({ seconds, pauseMsMax, routes }, ending) {
  const tracer = routes === null ? null : new (require('./tracer.cjs').Tracer)(routes, stop);
  const mayProfile =
    process.features.inspector && (pauseMsMax === null || expectedPauseMs() < pauseMsMax);
  const profiler = mayProfile ? new Profiler() : null;
  const before = performance.eventLoopUtilization();
  const timer = setTimeout(stop, seconds * 1000).unref();
  let profile;
  try {
    // The profiler doesn't know loops that were optimized earlier (on-stack replacement), and would credit their
    // callers. A collection discards that code.
    if (profiler !== null) collectGarbage('eager');
    tracer?.start();
    await ending;
  } finally {
    clearTimeout(timer);
    try {
      tracer?.stop();
    } finally {
      profile = profiler?.stop();
    }
  }
  const { active, idle } = performance.eventLoopUtilization(before);
  return {
    ms: active + idle,
    busyMs: Math.max(active, 0),
    pauseMs: profiler?.pauseMs,
    timeOrigin: Date.now() - performance.now(),
    requests: tracer?.requests,
    stalls: tracer?.stalls,
    profile,
    owners: profile && tracer?.owners(profile),
  };
}

/**
 * Make a recording, after ending one that is in progress. See `Record` in ood/diagnostics/slowness/core/messages.py.
 * @param {Order} order
 */
async function record(order) {
  while (recording !== null) {
    stop();
    await recording.ended;
  }
  let end = () => {};
  const result = measure(order, new Promise((resolve) => (end = resolve)));
  const clear = () => (recording = null);
  recording = { end, ended: result.then(clear, clear) };
  return result;
}

function stop() {
  recording?.end();
}

module.exports = { record, stop };
