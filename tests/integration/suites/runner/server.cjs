'use strict';
/** Runs the test that a POST names as a child process, and responds with its result. */
const { spawn } = require('child_process');
const { once } = require('events');
const fs = require('fs');
const path = require('path');
const { json } = require('stream/consumers');

const OUTPUT_LENGTH = 100_000;

function killGroup(child) {
  try {
    process.kill(-child.pid, 'SIGKILL');
  } catch {
    // It has left nothing behind.
  }
}

async function run({ args, cwd, scratch, seconds, ...probe }) {
  const directory = fs.mkdtempSync(path.join(scratch, 't'));
  const proof = path.join(directory, 'proof');
  fs.writeFileSync(proof, '');
  const env = {
    ...process.env,
    NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --require ${__dirname}/probe.cjs`,
    NODE_SKIP_FLAG_CHECK: '1',
    NODE_TEST_DIR: directory,
    SUITE_PROBE: JSON.stringify({ proof, ...probe }),
  };
  const stdio = ['ignore', 'pipe', 'pipe'];
  const child = spawn(process.execPath, args, { cwd, env, stdio, detached: true });
  const streams = [child.stdout, child.stderr];
  let output = '';
  for (const stream of streams) {
    stream.on('data', (data) => (output = (output + data).slice(0, OUTPUT_LENGTH)));
  }
  const timer = setTimeout(() => {
    output += '\ntimed out';
    killGroup(child);
    for (const stream of streams) stream.destroy();
  }, seconds * 1000);
  const [status] = await once(child, 'close');
  clearTimeout(timer);
  killGroup(child);
  const events = fs.readFileSync(proof, 'utf8').split('\n');
  fs.rm(directory, { recursive: true }, () => {});
  return { passed: status === 0, output: output.toWellFormed(), events };
}

require('http')
  .createServer(async (request, response) => {
    response.end(request.method === 'POST' ? JSON.stringify(await run(await json(request))) : 'ok');
  })
  .listen(process.env.PORT);
