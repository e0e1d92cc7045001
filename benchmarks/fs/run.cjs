'use strict';
/**
 * Time of calls to `fs` with ood's wrappers, relative to Node's own functions, in a server that has had a visitor.
 * Both take turns in one process. Usage: node benchmarks/fs/run.cjs
 */
const fs = require('fs');
const net = require('net');
const os = require('os');
const path = require('path');

const ROUNDS = 41;
const CALLS = 2000;
const PRELOADS = path.join(__dirname, '../../ood/procmon/preload');

const top = fs.mkdtempSync(path.join(os.tmpdir(), 'ood-fs-'));
const file = path.join(top, 'page.txt');
fs.writeFileSync(file, 'x'.repeat(1000));
fs.mkdirSync(path.join(top, 'run'));
process.chdir(top);
process.env.OOD_FILES = path.join(top, 'run/report');
const plain = { ...fs };
for (const name of ['pglite', 'files', 'realpaths']) require(`${PRELOADS}/${name}.cjs`);

/** @type {Record<string, (module: typeof fs) => unknown>} */
const LOADS = {
  statSync: (module) => module.statSync(file).size,
  lstatSync: (module) => module.lstatSync(file).size,
  existsSync: (module) => module.existsSync(file),
  readFileSync: (module) => module.readFileSync(file, 'utf8'),
  'readFileSync, relative': (module) => module.readFileSync('page.txt', 'utf8'),
  realpathSync: (module) => module.realpathSync(file),
};

/** @param {() => unknown} call */
function time(call) {
  const start = performance.now();
  for (let count = 0; count < CALLS; count++) call();
  return performance.now() - start;
}

const server = net.createServer(() => {
  for (const [name, load] of Object.entries(LOADS)) {
    const ratio = () => time(() => load(fs)) / time(() => load(plain));
    const ratios = Array.from({ length: ROUNDS }, ratio).sort((a, b) => a - b);
    console.log(name.padEnd(24), ratios[ROUNDS >> 1].toFixed(2));
  }
  fs.rmSync(top, { recursive: true });
  process.exit();
});
server.listen('socket', () => net.connect('socket'));
