'use strict';
const assert = require('assert');
const fs = require('fs');
const path = require('path');
const test = require('node:test');
const { FakeOod, GUARD, get } = require('./fake_ood.cjs');

const PAGE = path.join(__dirname, '../../docs/internals/node-patches.md');
/** Loads every module, and responds with what was patched at the start or is now. */
const APP = `
const { patched } = require('${__dirname}/builtins.cjs');
const directory = '${path.dirname(GUARD)}/';
for (const name of require('fs').readdirSync(directory)) {
  if (name.endsWith('.cjs') && name !== 'sourcemaps.cjs') require(directory + name);
}
require(directory + 'probation.cjs').begin();
const early = patched();
require('http').createServer((request, response) => {
  require(directory + 'errors.cjs').capture({ routes: { 'GET /': false }, seconds: 60 });
  require(directory + 'profiler.cjs').record({ seconds: 60, pauseMsMax: 0, routes: [] });
  response.end(JSON.stringify([...early, ...patched()]));
}).listen(3000);
require('https').createServer().listen(3001);`;

/** Return the names in the first column of the page's tables of patches. */
function documented() {
  const [patches] = fs.readFileSync(PAGE, 'utf8').split('\n## Other');
  const firstCells = patches.match(/^\|[^|]*/gm).join('');
  return [...firstCells.matchAll(/`(.*?)`/g)].flatMap(([, name]) => {
    const [, call] = /^fs\.(\w+)\*$/.exec(name) ?? [];
    if (!call) return name.replace('#', '.prototype.');
    return [`fs.${call}`, `fs.${call}Sync`, ...(fs.promises[call] ? [`fs.promises.${call}`] : [])];
  });
}

test('the page lists exactly what is patched', async (t) => {
  const hosts = { own: ['a.test'], port: 1, log: true, diagnostics: true, idle: true };
  const ood = await FakeOod.start(t, hosts);
  const env = {
    NODE_OPTIONS: '',
    OOD_BLOCKED: ood.file(''),
    OOD_FILES: ood.file(''),
    OOD_TRIAL: JSON.stringify({ file: ood.file(''), pids: [] }),
  };
  const { member } = await ood.serve(APP, { env });
  await member.message('listening', 2);
  const { socket, reader, handle } = await ood.client();
  member.write('T@', handle); // as with kernel TLS
  socket.write(get('/'));
  const patched = JSON.parse((await reader.answer()).body);
  const listed = documented();
  const unlisted = patched.filter((name) => !listed.includes(name));
  const unpatched = listed.filter((name) => !patched.includes(name));
  assert.deepStrictEqual({ unlisted, unpatched }, { unlisted: [], unpatched: [] });
});
