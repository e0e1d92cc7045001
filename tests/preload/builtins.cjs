'use strict';
/** Finds out which of Node's built-in functions have been replaced or added since this was loaded. */
const { builtinModules } = require('module');

const BINDINGS = ['fs', 'pipe_wrap', 'spawn_sync', 'stream_wrap', 'tcp_wrap'];
/** Aliases, and modules that patch Node themselves. */
const SKIPPED = /^(_|node:|sys$|domain$|repl$|fs\/promises$)/;

const owners = new Map([
  [process, 'process'],
  [globalThis, 'globalThis'],
]);

function read(owner, key) {
  const { get, value } = Object.getOwnPropertyDescriptor(owner, key) ?? {};
  return get ?? value;
}

function add(name, owner) {
  if (Object(owner) === owner && !owners.has(owner)) owners.set(owner, name);
}

for (const name of builtinModules) if (!SKIPPED.test(name)) add(name, require(name));
for (const name of BINDINGS) add(`binding.${name}`, process.binding(name));
for (const [owner, name] of [...owners]) {
  for (const key of Object.getOwnPropertyNames(owner)) {
    add(`${name}.${key}`, owner[key]); // this also settles lazy properties
    add(`${name}.${key}.prototype`, owner[key]?.prototype);
  }
}

function snapshot() {
  const functions = new Map();
  for (const [owner, name] of owners) {
    for (const key of Reflect.ownKeys(owner)) {
      const value = read(owner, key);
      if (typeof value === 'function') functions.set(`${name}.${key.description ?? key}`, value);
    }
  }
  for (const event of process.eventNames()) {
    functions.delete(`process._events.${String(event)}`);
    functions.set(`process.on('${String(event)}')`, process.listenerCount(event));
  }
  return functions;
}

const before = snapshot();

exports.patched = () =>
  [...snapshot()].filter(([name, value]) => before.get(name) !== value).map(([name]) => name);
