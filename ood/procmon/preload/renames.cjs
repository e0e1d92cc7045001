'use strict';
/**
 * Preloaded into confined processes where Landlock refuses to rename or link a file: before Linux 5.19 into any other
 * directory, since then into one from which it could be run. Like mv(1), this copies the file instead; the copy gets
 * its name at once, as with a rename.
 *
 * No file can be renamed or linked out of a private /tmp either, because that is a mount. Its path on the host works.
 *
 * Use only old syntax here: this is for any version of Node.
 */
var fs = require('fs');
var path = require('path');
var url = require('url');

var settings = JSON.parse(process.env.OOD_RENAMES || '{"mounts": {}, "copies": true}');
var renameSync = fs.renameSync;
var linkSync = fs.linkSync;

function pathOf(name) {
  return name instanceof url.URL ? url.fileURLToPath(name) : String(name);
}

function onHost(name) {
  var real = path.join(fs.realpathSync(path.dirname(name)), path.basename(name));
  var mount = Object.keys(settings.mounts).filter(function (point) { return real.indexOf(point + '/') === 0; })[0];
  return mount ? settings.mounts[mount] + real.slice(mount.length) : name;
}

function remove(name) {
  if (!fs.lstatSync(name).isDirectory()) return fs.unlinkSync(name);
  fs.readdirSync(name).forEach(function (child) { remove(path.join(name, child)); });
  return fs.rmdirSync(name);
}

function copy(from, to) {
  var status = fs.lstatSync(from);
  if (status.isSymbolicLink()) return fs.symlinkSync(fs.readlinkSync(from), to);
  if (status.isDirectory()) {
    fs.mkdirSync(to);
    fs.readdirSync(from).forEach(function (child) { copy(path.join(from, child), path.join(to, child)); });
    fs.chmodSync(to, status.mode);
  } else {
    fs.copyFileSync(from, to, fs.constants.COPYFILE_FICLONE);
  }
  return fs.utimesSync(to, status.atime, status.mtime);
}

/** Copy `from` beside `to`, and let `finish(copy, to)` give it that name. */
function place(from, to, finish) {
  var name = ['.ood', process.pid, Math.random().toString(36).slice(2)].join('-');
  var beside = path.join(path.dirname(to), name);
  try {
    copy(from, beside);
    finish(beside, to);
  } finally {
    if (exists(beside)) remove(beside);
  }
}

function exists(name) {
  try {
    return Boolean(fs.lstatSync(name));
  } catch (error) {
    return false;
  }
}

var substitutes = {
  rename: function (from, to) {
    place(from, to, renameSync);
    remove(from);
  },
  link: function (from, to) { place(from, to, linkSync); },
};

Object.keys(substitutes).forEach(function (name) {
  function recover(error, from, to) {
    if (error.code !== 'EXDEV') throw error;
    try {
      synchronous(onHost(pathOf(from)), onHost(pathOf(to)));
    } catch (failure) {
      if (failure.code !== 'EXDEV' || !settings.copies) throw failure;
      substitutes[name](pathOf(from), pathOf(to));
    }
  }
  var synchronous = fs[name + 'Sync'];
  var asynchronous = fs[name];
  var promising = fs.promises && fs.promises[name];
  fs[name + 'Sync'] = function (from, to) {
    try {
      synchronous(from, to);
    } catch (error) {
      recover(error, from, to);
    }
  };
  fs[name] = function (from, to, callback) {
    if (typeof callback !== 'function') return asynchronous(from, to, callback);
    return asynchronous(from, to, function (error) {
      try {
        if (error) recover(error, from, to);
      } catch (failure) {
        return callback(failure);
      }
      return callback(null);
    });
  };
  if (promising) {
    fs.promises[name] = function (from, to) {
      return promising(from, to).catch(function (error) { recover(error, from, to); });
    };
  }
});
