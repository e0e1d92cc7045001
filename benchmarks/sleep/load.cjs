'use strict';
/**
 * Open-loop load: sends requests at a fixed rate, whether or not earlier ones were answered.
 *
 * node load.cjs PORT HOST RATE NORMAL-SECONDS RISE-SECONDS HIGH-SECONDS: begins with RATE requests a second, which rise
 * to ten times as many.  Prints for each second `[second, requests, errors, median ms]`.
 */
const http = require('http');

const [port, host, rate, normal, rise, high] = process.argv.slice(2).map((one) => (isNaN(one) ? one : Number(one)));
const TIMES = 10;
const TICK_MILLISECONDS = 5;

const agent = new http.Agent({ keepAlive: true, maxSockets: 256, scheduling: 'fifo' });
const seconds = Array.from({ length: normal + rise + high }, () => ({ errors: 0, times: [] }));
const begun = performance.now();
let due = 0;
let open = 0;

function rateAt(second) {
  return rate * (1 + (TIMES - 1) * Math.min(Math.max((second - normal) / rise, 0), 1));
}

function ask(entry) {
  const began = performance.now();
  open++;
  const done = (error) => {
    open--;
    if (error) entry.errors++;
    else entry.times.push(performance.now() - began);
  };
  http.get({ port, host: '127.0.0.1', headers: { Host: host }, agent }, (response) => {
    response.resume().on('end', () => done(response.statusCode !== 200));
  }).on('error', done);
}

const timer = setInterval(() => {
  const second = (performance.now() - begun) / 1000;
  const entry = seconds[Math.floor(second)];
  if (entry === undefined) {
    if (open > 0) return;
    clearInterval(timer);
    agent.destroy();
    const median = (times) => times.sort((a, b) => a - b)[times.length >> 1] || 0;
    const rows = seconds.map(({ errors, times }, at) => [at, times.length, errors, Math.round(median(times) * 10) / 10]);
    console.log(JSON.stringify(rows));
    return;
  }
  for (due += (rateAt(second) * TICK_MILLISECONDS) / 1000; due >= 1; due--) ask(entry);
}, TICK_MILLISECONDS);
