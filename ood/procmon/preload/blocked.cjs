'use strict';
/**
 * Preloaded into the Node processes of a confined site: lists the programs that the kernel refused to start in the file
 * `OOD_BLOCKED`, where ood finds them. Linux logs such refusals only since 6.15, and only for a reader with more rights.
 *
 * Use only old syntax here: this is for any version of Node.
 */
var children = require('child_process');
var fs = require('fs');
var path = require('path');

var LIST = process.env.OOD_BLOCKED;
/** Size at which the list is full; ood empties it every few seconds. */
var LIST_BYTES_MAX = 4096;
/** A refusal is among the first things that a command prints. */
var OUTPUT_BYTES_MAX = 16384;
/** Exit status of a shell that found a program but couldn't start it. */
var CANNOT_EXECUTE = 126;
var EACCES = -13;
/** The messages of dash, of nohup, setsid, timeout and env, and of bash, which says the same of a file it can't write. */
var REFUSAL = /^(?:(\S+: \d+: (?:exec: )?|\w+: failed to (?:run command|execute) |env: )|\S+: line \d+: )['‘]?([^\s'‘’]*\/[^\s'‘’]+)['’]?: Permission denied$/gm;

function statusOf(file) {
  try {
    return fs.statSync(file);
  } catch (error) {
    return null;
  }
}

function isExecutable(status) {
  return status !== null && status.isFile() && (status.mode & 0o111) !== 0;
}

function list(file) {
  var status = statusOf(LIST);
  if (status === null || status.size < LIST_BYTES_MAX) fs.appendFileSync(LIST, file.replace(/\n/g, ' ') + '\n');
}

/** Return the file that a program's name stands for. */
function find(program, options) {
  var cwd = String(options.cwd || '.');
  if (program.indexOf('/') >= 0) return path.resolve(cwd, program);
  var search = (options.envPairs.filter(function (pair) { return /^PATH=/.test(pair); })[0] || '').slice(5).split(':');
  var files = search.map(function (directory) { return path.resolve(cwd, directory, program); });
  return files.filter(function (file) { return isExecutable(statusOf(file)); })[0] || '';
}

/** List what a child couldn't start. A file without an execute bit is the app's own mistake. */
function examine(options, errno, exitStatus, stderr) {
  if (errno === EACCES) {
    var program = find(options.file, options);
    if (isExecutable(statusOf(program))) list(program);
    return;
  }
  var output = String((stderr || '').slice(0, OUTPUT_BYTES_MAX));
  var isNamed = false;
  output.replace(REFUSAL, function (_line, isCertain, name) {
    var file = find(name, options);
    var status = statusOf(file);
    isNamed = true;
    if (isExecutable(status)) list(file);
    else if (status === null && isCertain) list(name); // it is gone, or the shell has changed its directory
  });
  if (isNamed || exitStatus !== CANNOT_EXECUTE) return;
  var own = options.args.slice(1).join(' ').split(/[\s;&|()<>'"]+/).filter(function (word) {
    var status = word.indexOf('/') >= 0 ? statusOf(find(word, options)) : null;
    return isExecutable(status) && status.uid === process.getuid();
  });
  if (own.length > 0) list(find(own.pop(), options));
}

function examineQuietly() {
  try {
    examine.apply(null, arguments);
  } catch (error) {
    // The app must not notice.
  }
}

function watchAsynchronous() {
  var prototype = children.ChildProcess.prototype;
  var original = prototype.spawn;
  prototype.spawn = function spawn(options) {
    var code = original.apply(this, arguments);
    if (code) {
      examineQuietly(options, code);
      return code;
    }
    var stderr = '';
    if (this.stderr) {
      var push = this.stderr.push; // a listener would take the data from the app
      this.stderr.push = function (chunk) {
        if (chunk && stderr.length < OUTPUT_BYTES_MAX) stderr += chunk;
        return push.apply(this, arguments);
      };
    }
    this.once('close', function (status) { examineQuietly(options, 0, status, stderr); });
    return code;
  };
}

/** Only Node's binding gets the stderr of every synchronous child: `execSync` drops it if the command succeeds. */
function watchSynchronous() {
  var binding = process.binding('spawn_sync');
  var original = binding.spawn;
  binding.spawn = function spawn(options) {
    var result = original.apply(this, arguments);
    examineQuietly(options, result.error, result.status, result.output && result.output[2]);
    return result;
  };
}

/** Put the whole path into the stack of a refusal: only this process knows that it has changed its directory. */
function resolveRefusedPath(error) {
  try {
    if (error.code !== 'EACCES' || !/^EACCES: /.test(error.message)) return;
    error.stack = error.stack.split("'" + error.path + "'").join("'" + path.resolve(error.path) + "'");
  } catch (failure) {
    // Anything can be thrown.
  }
}

if (LIST) {
  process.on('uncaughtExceptionMonitor', resolveRefusedPath);
  try {
    watchAsynchronous();
    watchSynchronous();
  } catch (error) {
    // This Node works differently; new executables are still reported.
  }
}
