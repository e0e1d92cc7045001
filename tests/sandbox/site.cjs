'use strict';
// A site that does what a request names, and answers with the result or the error's code. It logs errors, as apps do.
const children = require('child_process');
const fs = require('fs');
const net = require('net');

const actions = {
  pid: () => process.pid,
  env: (name) => process.env[name],
  read: (path) => fs.readFileSync(path, 'utf8'),
  list: (path) => fs.readdirSync(path),
  write: (path, text = 'written', mode = 0o666) => fs.writeFileSync(path, text, { mode }),
  mkdir: (path) => fs.mkdirSync(path),
  rmdir: (path) => fs.rmdirSync(path),
  link: (target, path) => fs.symlinkSync(target, path),
  rename: (from, to) => fs.promises.rename(from, to),
  run: (program, ...words) => children.execFileSync(program, words, { encoding: 'utf8' }).trim(),
  mail: (message, ...words) => new Promise((resolve) => {
    const sendmail = children.spawn('/usr/sbin/sendmail', words, { stdio: ['pipe', 1, 2] });
    sendmail.on('exit', resolve).stdin.end(message);
  }),
  listen: (port) => new Promise((resolve, reject) => {
    net.createServer((socket) => socket.destroy()).listen(port, () => resolve()).on('error', reject);
  }),
  close: () => void (setInterval(() => {}, 1000), server.close()),
  datagram: (port, host = '127.0.0.1') => new Promise((resolve, reject) => {
    const socket = require('dgram').createSocket('udp4');
    socket.send('x', port, host, (error) => socket.close(() => (error ? reject(error) : resolve())));
  }),
  connect: (port, host = '127.0.0.1') => new Promise((resolve, reject) => {
    const socket = net.connect(port, host, () => resolve(void socket.destroy())).on('error', reject);
  }),
};

if (process.env.WRITE_AT_START) actions.write(process.env.WRITE_AT_START);
if (process.env.SECOND_PORT) net.createServer((socket) => socket.destroy()).listen(process.env.SECOND_PORT);
const server = require('http').createServer(async (request, response) => {
  const [action, ...values] = JSON.parse(decodeURIComponent(request.url.slice(2)) || '["pid"]');
  try {
    response.end(JSON.stringify((await actions[action](...values)) ?? 'done'));
  } catch (error) {
    console.error(error.message);
    response.end(JSON.stringify(error.code ?? `status ${error.status}`));
  }
}).listen(process.env.PORT);
