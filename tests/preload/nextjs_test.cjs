'use strict';
/** The first invalidation of a build is seen, although earlier lookups have found that there is none. */
const assert = require('assert');
const { execFileSync } = require('child_process');
const fs = require('fs');
const os = require('os');
const path = require('path');
const test = require('node:test');

const PRELOAD = require.resolve('../../ood/procmon/preload/nextjs.cjs');
const MODULES = 'next/dist/server/lib/incremental-cache';
const WORKER = `require(${JSON.stringify(PRELOAD)});
  new (require('./${MODULES}/file-system-cache.js').default)({ serverDistDir: __dirname + '/.next/server' });
  module.exports = require('./${MODULES}/tags-manifest.external.js').tagsManifest;`;

test('an invalidation is seen at once by its worker, and by the next request of another', async (t) => {
  const cwd = fs.mkdtempSync(path.join(os.tmpdir(), 'next-'));
  t.after(() => fs.rmSync(cwd, { recursive: true }));
  fs.mkdirSync(path.join(cwd, MODULES), { recursive: true });
  fs.writeFileSync(path.join(cwd, MODULES, 'file-system-cache.js'), 'exports.default = class {};');
  fs.writeFileSync(path.join(cwd, MODULES, 'tags-manifest.external.js'), 'exports.tagsManifest = new Map();');
  fs.writeFileSync(path.join(cwd, 'worker.js'), WORKER);
  const tags = require(path.join(cwd, 'worker.js'));
  assert.strictEqual(tags.get('news'), undefined);
  const other = "const tags = require('./worker.js'); tags.get('news'); tags.set('news', 'old').get('news')";
  assert.strictEqual(execFileSync(process.execPath, ['-p', other], { cwd, encoding: 'utf8' }), 'old\n');
  await null;
  assert.deepStrictEqual([tags.get('news'), tags.get('shop')], ['old', undefined]);
});
