'use strict';
/** Measures the memory that survives garbage collection, and samples where it is allocated. */
const { PerformanceObserver, constants, performance } = require('node:perf_hooks');
const v8 = require('node:v8');

const MB = 1 << 20;
/** Everything stops if ood asks nothing for this long. */
const LEASE_MILLISECONDS = 5 * 60_000;
/** Another thread frees dead Buffers, shortly after the collection. */
const SWEEP_MILLISECONDS = 50;
/** Average allocation between two samples: 4 MB of growth give about 30. */
const SAMPLE_BYTES = 128 * 1024;
/** Pause of a blocking collection for a megabyte of small objects, and of large arrays or strings. */
const SMALL_MILLISECONDS = require('node:os').availableParallelism?.() === 1 ? 4 : 2.5;
const { clearTimeout, guarded, setTimeout } = require('./guarded.cjs');
const LARGE_MILLISECONDS = 0.4;
/** The same for the young generation, of which an unknown part is garbage. */
const YOUNG_MILLISECONDS = 1;
/** A blocking collection can take this multiple of an incremental one's whole duration. */
const BLOCKING_FACTOR = 1.5;
/** Limits of a reply; must match ood/diagnostics/leaks/allocations.py. */
const MAX_STACKS = 50;
const MAX_FRAMES = 24;
const MAX_NAME_LENGTH = 400;

/** @typedef {{heap: number, buffers: number, native: number}} Sizes */
/** @typedef {import('node:inspector').HeapProfiler.SamplingHeapProfileNode} ProfileNode */
/** @typedef {import('node:inspector').Runtime.CallFrame} CallFrame */

/** @type {PerformanceObserver | undefined} */
let observer;
/** @type {NodeJS.Timeout | undefined} */
let lease;
/** @type {import('node:inspector').Session | undefined} */
let sampler;
/** @type {Sizes} The lowest sizes since the last major collection. */
let live = { heap: Infinity, buffers: Infinity, native: Infinity };
let collections = 0;
let isCollecting = false;
let hasScavenged = false;
let markingSince = -Infinity;
/** The measured duration of a collection, and what the heap's size alone predicted then. */
let calibration = { measured: 0, bySize: 0 };

/** @param {(name: string) => boolean} matches */
function spaceBytes(matches) {
  const spaces = v8.getHeapSpaceStatistics().filter((space) => matches(space.space_name));
  return spaces.reduce((sum, space) => sum + space.space_used_size, 0);
}

/** Return the current sizes, garbage included, and lower `live` to them. */
function readSizes() {
  const { rss, heapTotal, heapUsed: heap, external: buffers } = process.memoryUsage();
  const native = Math.max(rss - heapTotal - buffers, 0);
  live = {
    heap: Math.min(live.heap, heap),
    buffers: Math.min(live.buffers, buffers),
    native: Math.min(live.native, native),
  };
  return { heap, buffers, native };
}

function pauseBySize() {
  const small = spaceBytes((name) => name === 'old_space');
  const large = spaceBytes((name) => name === 'large_object_space');
  const young = spaceBytes((name) => name === 'new_space');
  return (
    (small * SMALL_MILLISECONDS + young * YOUNG_MILLISECONDS + large * LARGE_MILLISECONDS) / MB
  );
}

/** Estimate the milliseconds that a blocking collection would take. */
function expectedPause() {
  return calibration.measured + Math.max(pauseBySize() - calibration.bySize, 0);
}

/** @param {{startTime: number, duration: number, detail?: unknown}} entry */
function collected({ startTime, duration, detail }) {
  const { kind } = /** @type {{kind: number}} */ (detail);
  if (kind === constants.NODE_PERFORMANCE_GC_MINOR) hasScavenged = true;
  if (kind === constants.NODE_PERFORMANCE_GC_INCREMENTAL && markingSince < 0)
    markingSince = startTime;
  if (kind !== constants.NODE_PERFORMANCE_GC_MAJOR) return;
  const measured = (startTime + duration - markingSince) * BLOCKING_FACTOR;
  markingSince = -Infinity;
  if (measured < expectedPause()) calibration = { measured, bySize: pauseBySize() };
  live = readSizes();
  collections++;
  setTimeout(readSizes, SWEEP_MILLISECONDS).unref();
}

/** Report the memory, and follow garbage collections from now on. */
function measure() {
  clearTimeout(lease);
  lease = setTimeout(stop, LEASE_MILLISECONDS).unref();
  if (observer === undefined) {
    observer = new PerformanceObserver(guarded((list) => list.getEntries().forEach(collected)));
    observer.observe({ entryTypes: ['gc'] });
  }
  const used = readSizes();
  // In a busy app, the young generation is mostly garbage. In a quiet one, it can hide a leak for minutes.
  if (hasScavenged)
    used.heap = Math.max(used.heap - spaceBytes((name) => name.startsWith('new_')), live.heap);
  hasScavenged = false;
  const heapLimit = v8.getHeapStatistics().heap_size_limit;
  return {
    used,
    live,
    collections,
    heapLimit,
    pauseMs: expectedPause(),
    sampling: sampler !== undefined,
  };
}

function collect() {
  if (isCollecting) return;
  const { collectGarbage } = require('./collect.cjs');
  collectGarbage('default').then(() => (isCollecting = false));
  isCollecting = true;
}

function startSampling() {
  stopSampling();
  sampler = new (require('node:inspector').Session)();
  sampler.connect();
  sampler.post('HeapProfiler.startSampling', { samplingInterval: SAMPLE_BYTES }, () => {});
}

function stopSampling() {
  sampler?.disconnect(); // HeapProfiler.stopSampling would read the profile
  sampler = undefined;
}

/**
 * Stop sampling, and return the stacks with the most surviving bytes. V8 runs a blocking collection for that, so
 * nothing is returned if it might take longer than `pauseMs`.
 * @param {{pauseMs: number}} request
 */
function allocations({ pauseMs }) {
  /** @type {{bytes: number, frames: CallFrame[]}[]} */
  const stacks = [];
  /** @type {(node: ProfileNode, callers: CallFrame[]) => void} */
  const visit = ({ callFrame, selfSize, children }, callers) => {
    const frames = callFrame.url ? [callFrame, ...callers.slice(0, MAX_FRAMES - 1)] : callers;
    if (selfSize > 0) stacks.push({ bytes: selfSize, frames });
    for (const child of children) visit(child, frames);
  };
  if (sampler !== undefined && expectedPause() <= pauseMs) {
    const start = performance.now();
    sampler.post('HeapProfiler.getSamplingProfile', (error, result) => {
      calibration = { measured: performance.now() - start, bySize: pauseBySize() };
      if (!error) visit(result.profile.head, []);
    });
  }
  stopSampling();
  const largest = stacks.sort((a, b) => b.bytes - a.bytes).slice(0, MAX_STACKS);
  return {
    bytes: stacks.reduce((sum, stack) => sum + stack.bytes, 0),
    stacks: largest.map(({ bytes, frames }) => ({ bytes, frames: frames.map(toLocation) })),
  };
}

/** @param {CallFrame} frame */
function toLocation({ functionName, url, lineNumber, columnNumber }) {
  return {
    function: functionName.slice(0, MAX_NAME_LENGTH),
    file: url.slice(0, MAX_NAME_LENGTH),
    line: lineNumber + 1,
    column: columnNumber + 1,
  };
}

function stop() {
  clearTimeout(lease);
  observer?.disconnect();
  observer = undefined;
  stopSampling();
}

module.exports = { allocations, collect, measure, startSampling, stop, stopSampling };
