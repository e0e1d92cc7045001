'use strict';
/**
 * Preloaded into a worker that only shows whether an app can start beside itself. It keeps the last obstacle that the
 * worker has met in a file: "rival WHAT" for something of the running worker's, "network" for a failed connection, and
 * nothing for any other. `OOD_TRIAL` has that file, the running worker's processes, and the time span of its start.
 *
 * Use only old syntax here: this is for any version of Node.
 */
var events = require('events');
var fs = require('fs');
var net = require('net');

/** A file that says "I am running" has at most a process id, a host name and a time. */
var MARK_BYTES_MAX = 512;
var PACKAGE_MANAGER = /\/(?:npm|npx|pnpm|yarn|corepack)(?:-cli|-[\d.]+)?(?:\.c?js)?$/;
var LOOKING = ['access', 'exists', 'lstat', 'stat', 'open', 'readFile', 'readlink', 'readdir'];
var CREATING = ['appendFile', 'writeFile', 'mkdir', 'link', 'symlink'];

var trial = JSON.parse(process.env.OOD_TRIAL);
var real = { lstat: fs.lstatSync, read: fs.readFileSync, write: fs.writeFileSync };
var isBusy = false; // Node's own functions call the watched ones
var last = null;

function quietly(work) {
  if (isBusy) return;
  isBusy = true;
  try {
    work();
  } catch (error) {
    // The app must not notice.
  }
  isBusy = false;
}

function meet(obstacle) {
  if (obstacle !== last) real.write(trial.file, obstacle);
  last = obstacle;
}

function isRival(pid) {
  return trial.pids.indexOf(Math.abs(Number(pid))) >= 0;
}

function isOfStart(time) {
  return time >= trial.from && time <= trial.until;
}

/** Whether the running worker has left this file as a sign of itself. */
function isMark(file, status) {
  if (status.uid !== process.getuid() || status.ctimeMs < trial.from) return false;
  if (status.isDirectory()) return isOfStart(status.birthtimeMs);
  if (status.size > MARK_BYTES_MAX) return false;
  if (isOfStart(status.birthtimeMs) || isOfStart(status.mtimeMs)) return true;
  return status.isFile() && isRival(real.read(file, 'utf8'));
}

function examine(name, args, error, result) {
  var given = /link$/.test(name) && name !== 'readlink' ? args[1] : args[0];
  var file = given instanceof URL ? decodeURIComponent(given.pathname) : String(given);
  if (typeof given === 'number' || file.indexOf('/node_modules/') >= 0) return;
  if (isRival((/^\/proc\/(\d+)/.exec(file) || [])[1])) return meet('rival ' + file);
  if (result === false || (error && error.code !== 'EEXIST')) return meet('');
  var writes = CREATING.indexOf(name) >= 0 || (name === 'open' && /[wa]/.test(typeof args[1] === 'string' ? args[1] : ''));
  if (writes && !error) return;
  var status = real.lstat(file);
  if (isMark(file, status)) meet('rival ' + file);
  else if (status.isFile() && status.mtimeMs > trial.until) meet(''); // it has changed under the running worker
}

/** Replace a function by one that tells `see(arguments, error, result)` how each call has ended. */
function watch(owner, key, see) {
  var original = owner[key];
  if (typeof original !== 'function') return;
  function watched() {
    var args = Array.prototype.slice.call(arguments);
    var callback = args[args.length - 1];
    var tell = function (error, result) { quietly(function () { see(args, error, result); }); };
    if (typeof callback === 'function') {
      args[args.length - 1] = function (first) {
        if (key === 'exists') tell(null, first);
        else tell(first);
        return callback.apply(this, arguments);
      };
      return original.apply(this, args);
    }
    var result;
    try {
      result = original.apply(this, args);
    } catch (error) {
      tell(error);
      throw error;
    }
    if (result instanceof Promise) return result.then(function (value) { tell(); return value; }, function (error) { tell(error); throw error; });
    tell(null, /stat/.test(key) && result === undefined ? false : result);
    return result;
  }
  Object.getOwnPropertySymbols(original).forEach(function (symbol) { watched[symbol] = original[symbol]; });
  owner[key] = watched;
}

function watchFiles() {
  LOOKING.concat(CREATING).forEach(function (name) {
    var see = examine.bind(null, name);
    watch(fs, name, see);
    watch(fs, name + 'Sync', see);
    watch(fs.promises || {}, name, see);
  });
}

function watchOthers() {
  var emit = events.prototype.emit;
  events.prototype.emit = function (name, error) {
    if (name === 'error' && error && error.code !== 'EEXIST') {
      var obstacle = this instanceof net.Socket ? 'network' : '';
      if (error.code === 'EADDRINUSE') obstacle = 'rival ' + (error.port > 0 ? 'port ' + error.port : 'a socket');
      quietly(function () { meet(obstacle); });
    }
    return emit.apply(this, arguments);
  };
  var connect = net.Socket.prototype.connect;
  net.Socket.prototype.connect = function () {
    quietly(function () { meet(''); }); // whatever the server answers may be the cause
    return connect.apply(this, arguments);
  };
  watch(process, 'kill', function (args) {
    if (isRival(args[0])) meet('rival process ' + args[0]);
  });
  ['spawn', 'spawnSync', 'exec', 'execSync', 'execFile', 'execFileSync'].forEach(function (name) {
    watch(require('child_process'), name, function (args, error, result) {
      if (error || (result && (result.error || result.status))) meet('');
    });
  });
}

if (!PACKAGE_MANAGER.test(process.argv[1] || '')) {
  quietly(function () {
    meet('');
    watchFiles();
    watchOthers();
  });
}
