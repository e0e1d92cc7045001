'use strict';
/**
 * Preloaded into every Node process and thread of a worker: watches calls to `fs`, and appends what `fileuse.cjs` makes
 * of them to the file `OOD_FILES`. A write is reported before it happens, so ood knows of every acknowledged one.
 *
 * Use only syntax that Node 6 knows.
 */
const fs = require('fs');
const net = require('net');
const path = require('path');
const url = require('url');
const { FileUse } = require('./fileuse.cjs');

/** @typedef {(this: any, ...args: any[]) => any} Call */

const REPORT = process.env.OOD_FILES || '';
/** Size at which the report is full, however many processes a worker starts. Stores have as much room again. */
const REPORT_BYTES_MAX = 512 * 1024;
/** Files of each kind that one process reports. */
const REPORTED_MAX = 500;
/** A process that ends sooner without listening is a tool, such as a migration, and reports nothing. */
const TOOL_MILLISECONDS = 3000;
/** Startup ends with the first connection, or after this time. */
const STARTUP_MILLISECONDS = 30000;
const STOP_SIGNAL = /^SIG(TERM|INT|HUP|QUIT|USR2)$/;
/** Modules are most of what a process reads, and would crowd out its data. */
const MODULE = /(\.([cm]?[jt]sx?|map|node)|\/package\.json)$/;
/** The kernel's files, the one directory among the packages that ood leaves writable and never keeps, and npm's cache. */
const NEVER_DATA = /^\/(proc|sys|dev(?!\/shm))\/|\/node_modules\/\.cache\/|\/_cacache\//;

const { appendFileSync, existsSync, realpathSync, statSync } = fs;
const { O_APPEND, O_RDWR, O_TRUNC, O_WRONLY } = fs.constants;

const use = new FileUse(report, existsSync);
/** @type {Map<string, Set<string>>} */
const reported = new Map();
const ignored = [`${path.dirname(REPORT)}/`];
/** @type {string[] | null} the lines held back while this process may be a tool */
let held = [];
/** Whether a watched call is in progress: the functions of `fs` call each other. */
let nested = false;

/**
 * Leave out a directory that ood itself makes safe for several processes.
 * @param {string} directory
 */
function ignore(directory) {
  ignored.push(`${path.resolve(directory)}/`);
}

/** @param {() => void} action */
function quietly(action) {
  const before = nested;
  nested = true;
  try {
    action();
  } catch (_error) {
    // The app must not notice.
  }
  nested = before;
}

/**
 * @param {string} lines
 * @param {number} bytesMax
 */
function send(lines, bytesMax) {
  quietly(() => {
    if (!existsSync(REPORT) || statSync(REPORT).size < bytesMax) appendFileSync(REPORT, lines);
  });
}

/**
 * @param {string} kind
 * @param {string} file
 */
function report(kind, file) {
  const files = reported.get(kind) || new Set();
  if (files.has(file) || files.size >= REPORTED_MAX || (kind !== 'store' && MODULE.test(file)))
    return;
  reported.set(kind, files.add(file));
  const line = `${kind} ${file.replace(/\n/g, ' ')}\n`;
  if (held) held.push(line);
  else send(line, kind === 'store' ? 2 * REPORT_BYTES_MAX : REPORT_BYTES_MAX);
}

function beginReporting() {
  if (held && held.length > 0) send(held.join(''), 2 * REPORT_BYTES_MAX);
  held = null;
}

/**
 * Return the absolute path for an argument of `fs`; empty for a descriptor, or a file that can't be data.
 * @param {any} name
 */
function fileOf(name) {
  const given = name && name.href ? url.fileURLToPath(name) : name;
  if (typeof given !== 'string' && !Buffer.isBuffer(given)) return '';
  const text = String(given);
  if (text.includes('/node_modules/') && MODULE.test(text)) return '';
  const file = path.resolve(text);
  return NEVER_DATA.test(file) || ignored.some((directory) => file.startsWith(directory))
    ? ''
    : file;
}

/**
 * Return the name under which a file was read: `require` resolves links.
 * @param {string} file
 */
function asRead(file) {
  const history = use.find(file);
  if ((history && (history.wanted || history.written)) || !existsSync(file)) return file;
  const real = realpathSync(file);
  return use.find(real) ? real : file;
}

/**
 * @param {string} file
 * @param {unknown} flags
 * @param {unknown} [content]
 */
function opened(file, flags, content) {
  const letters = typeof flags === 'string' ? flags : '';
  const bits = typeof flags === 'number' ? flags : 0;
  if (letters.includes('a') || bits & O_APPEND) use.append(asRead(file));
  else if (letters.includes('w') || bits & (O_TRUNC | O_WRONLY)) use.write(asRead(file), content);
  else if (letters.includes('+') || bits & O_RDWR) use.update(file);
  else use.read(file);
}

/** @param {unknown} name */
function replaced(name) {
  const file = fileOf(name);
  if (file) use.write(asRead(file));
}

/** @type {Record<string, (file: string, args: any[]) => void>} Streams and `require` use these functions too. */
const OBSERVERS = {
  access: (file) => use.probe(file),
  exists: (file) => use.probe(file),
  stat: (file) => use.probe(file),
  lstat: (file) => use.probe(file),
  readFile: (file) => use.read(file),
  open: (file, args) => opened(file, args[1]),
  writeFile: (file, args) => opened(file, (args[2] && args[2].flag) || 'w', args[1]),
  appendFile: (file) => opened(file, 'a'),
  copyFile: (_file, args) => replaced(args[1]),
  rename(file, args) {
    use.move(file);
    replaced(args[1]);
  },
  createWriteStream(file, args) {
    // a rotator lists its new log before the stream opens it
    if (args[1] && /a/.test(args[1].flags)) opened(file, 'a');
  },
};

/**
 * Notice when the app reads the modification time in `stats`.
 * @param {string} file
 * @param {any} stats
 */
function watchAge(file, stats) {
  if (!stats || !stats.isFile()) return stats;
  for (const key of ['mtime', 'mtimeMs']) {
    const own = Object.getOwnPropertyDescriptor(stats, key); // since Node 22, `mtime` is derived on demand
    if (!own || !own.configurable) continue;
    let { value } = own;
    Object.defineProperty(stats, key, {
      get() {
        use.ageChecked(file);
        return value;
      },
      set(changed) {
        value = changed;
      },
    });
  }
  return stats;
}

/**
 * Call any form of `stat`, and watch its result.
 * @param {Call} stat
 * @param {string} file
 * @param {any[]} args
 */
function statWatched(stat, file, args) {
  const done = args[args.length - 1];
  if (typeof done === 'function') {
    /** @type {Call} */
    const watching = (error, stats) => (error ? done(error) : done(error, watchAge(file, stats)));
    return stat(...args.slice(0, -1), watching);
  }
  const result = stat(...args);
  return result && result.then ? result.then(watchAge.bind(null, file)) : watchAge(file, result);
}

/**
 * @param {any} owner
 * @param {string} name
 * @param {string} operation
 */
function watch(owner, name, operation) {
  const original = owner && owner[name];
  if (typeof original !== 'function') return;
  const isStat = operation.endsWith('stat');
  /** @type {Call} */
  const watched = function (...args) {
    if (nested) return original.apply(this, args);
    let file = '';
    quietly(() => {
      file = fileOf(args[0]);
      if (file) OBSERVERS[operation](file, args);
    });
    nested = true;
    try {
      const mayExpire = isStat && file && !use.starting && !use.expires(file);
      return mayExpire ? statWatched(original, file, args) : original.apply(this, args);
    } finally {
      nested = false;
    }
  };
  for (const key of ['name', 'length', ...Object.getOwnPropertySymbols(original)]) {
    Object.defineProperty(watched, key, { value: original[key], configurable: true });
  }
  owner[name] = watched;
}

function watchLifecycle() {
  const started = () => {
    use.starting = false;
  };
  /** @type {any} */
  const prototype = net.Server.prototype;
  const original = prototype._listen2; // the guard replaces `listen`, but calls this as Node does
  /** @type {Call} */
  prototype._listen2 = function (...args) {
    report('listens', '');
    beginReporting();
    this.prependOnceListener('connection', started);
    return original.apply(this, args);
  };
  process.on('newListener', (event) => {
    if (STOP_SIGNAL.test(String(event))) report('traps', '');
  });
  setTimeout(beginReporting, TOOL_MILLISECONDS).unref();
  setTimeout(started, STARTUP_MILLISECONDS).unref();
  if (!require('worker_threads').isMainThread) beginReporting();
}

if (REPORT) {
  for (const operation of Object.keys(OBSERVERS)) {
    watch(fs, operation, operation);
    watch(fs, `${operation}Sync`, operation);
    watch(fs.promises, operation, operation);
  }
  quietly(watchLifecycle);
}

module.exports = { ignore };
