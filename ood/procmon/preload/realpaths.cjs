'use strict';
/**
 * Keeps the real path of a persistent file inside the release while its directory is parked: moved to the data
 * directory, with a symlink in its place (`ood/persistent_files/parking.py`). Apps compare real paths to refuse links that
 * lead elsewhere, often with one that they resolved at startup.
 *
 * Use only syntax that Node 6 knows.
 */
const fs = require('fs');
const path = require('path');

/** @typedef {(...args: any[]) => any} Call */

const { lstatSync, statSync } = fs;
const APP_OF_RELEASE = /^.*?\/apps\/[^/]+(?=\/releases\/)/;

/**
 * Return the path that was asked for, if only a parked directory makes the real one differ.
 * @param {unknown} asked
 * @param {unknown} real
 */
function inRelease(asked, real) {
  if (typeof asked !== 'string' || typeof real !== 'string' || asked === real) return real;
  if (!real.includes('/data/')) return real;
  try {
    const file = path.resolve(asked);
    const app = APP_OF_RELEASE.exec(file);
    const data = app && `${app[0]}/data`;
    if (!data || !real.startsWith(`${data}/`) || !file.endsWith(real.slice(data.length)))
      return real;
    // An app that replaces a linked file has to find the file itself.
    return lstatSync(file).isSymbolicLink() && !statSync(file).isDirectory() ? real : file;
  } catch (_error) {
    return real;
  }
}

/**
 * Wrap any form of `realpath`.
 * @param {any} owner
 * @param {string} name
 */
function correct(owner, name) {
  const original = owner && owner[name];
  if (typeof original !== 'function') return;
  /** @type {Call} */
  const corrected = (asked, ...rest) => {
    const done = rest[rest.length - 1];
    if (typeof done === 'function') {
      /** @type {Call} */
      const answer = (error, real) => (error ? done(error) : done(error, inRelease(asked, real)));
      return original(asked, ...rest.slice(0, -1), answer);
    }
    const result = original(asked, ...rest);
    return result && result.then
      ? result.then(inRelease.bind(null, asked))
      : inRelease(asked, result);
  };
  for (const key of ['name', 'length']) {
    Object.defineProperty(corrected, key, { value: original[key] });
  }
  owner[name] = Object.assign(corrected, original);
  correct(owner[name], 'native');
}

correct(fs, 'realpath');
correct(fs, 'realpathSync');
correct(fs.promises, 'realpath');
