'use strict';
/**
 * Stands in for the sendmail of Postfix or Exim, which needs privileges that a sandboxed app can't gain. Preloaded, it
 * redirects `spawn('sendmail')` to itself; as a program, it gives the message to the mail server on this machine.
 *
 * Use only old syntax here: this is for any version of Node.
 */
var children = require('child_process');
var path = require('path');

var SMTP_PORT = 25;
var TIMEOUT_MILLISECONDS = 60000;
/** Exit statuses of sysexits.h. */
var USAGE = 64;
var UNAVAILABLE = 69;

function redirect() {
  var prototype = children.ChildProcess.prototype;
  var original = prototype.spawn;
  prototype.spawn = function spawn(options) {
    if (path.basename(String(options.file)) === 'sendmail') {
      options.file = process.execPath;
      options.args = [process.execPath, __filename].concat(options.args.slice(1));
      options.envPairs = (options.envPairs || []).filter(function (pair) { return !/^NODE_OPTIONS=/.test(pair); });
    }
    return original.apply(this, arguments);
  };
}

function fail(status, text) {
  require('fs').writeSync(2, 'sendmail: ' + text + '\n');
  process.exit(status);
}

function parse(words) {
  var envelope = { from: (process.env.USER || 'nobody') + '@' + require('os').hostname(), to: [], fromHeaders: false };
  while (words.length > 0 && words[0][0] === '-') {
    var word = words.shift();
    if (word === '--') break;
    var value = /^-[BfFNrRV]$/.test(word) ? words.shift() || '' : word.slice(2);
    if (/^-[fr]/.test(word)) envelope.from = value.replace(/^<|>$/g, '');
    else if (/^-i?ti?$/.test(word)) envelope.fromHeaders = true;
    else if (!/^-(i|v|bm|o.*|[BFNRV].*)$/.test(word)) fail(USAGE, 'a sandboxed app can\'t use the option ' + word);
  }
  envelope.to = words;
  return envelope;
}

/** Return the message for SMTP's DATA, without Bcc, and add the recipients in its headers if they are wanted. */
function prepare(text, envelope) {
  var message = text.replace(/\r\n?|\n/g, '\r\n').replace(/(\r\n)?$/, '\r\n');
  var blank = message.indexOf('\r\n\r\n');
  var end = blank < 0 ? message.length : blank + 2;
  var head = message.slice(0, end).replace(/^(to|cc|bcc):(.*(?:\r\n[ \t].*)*)\r\n/gim, function (field, name, value) {
    var addresses = value.replace(/"(?:[^"\\]|\\.)*"|\([^)]*\)/g, '').match(/[^\s<>,;:]+@[^\s<>,;]+/g);
    if (envelope.fromHeaders) envelope.to = envelope.to.concat(addresses || []);
    return name.toLowerCase() === 'bcc' ? '' : field;
  });
  return (head + message.slice(end)).replace(/^\./gm, '..') + '.';
}

function send(text, envelope) {
  var data = prepare(text, envelope);
  if (envelope.to.length === 0) fail(USAGE, 'there is no recipient');
  if (/[\r\n<>]/.test(envelope.from + envelope.to.join(''))) fail(USAGE, 'an address is not valid');
  var commands = ['EHLO localhost', 'MAIL FROM:<' + envelope.from + '>']
    .concat(envelope.to.map(function (address) { return 'RCPT TO:<' + address + '>'; }))
    .concat('DATA', Buffer.from(data, 'latin1'));
  var socket = require('net').connect(SMTP_PORT, '127.0.0.1');
  var reply = '';
  socket.setTimeout(TIMEOUT_MILLISECONDS, function () { fail(UNAVAILABLE, 'the mail server does not respond'); });
  socket.on('error', function (error) { fail(UNAVAILABLE, 'a sandboxed app needs a mail server: ' + error.message); });
  socket.on('end', function () { fail(UNAVAILABLE, 'the mail server has closed the connection'); });
  socket.on('data', function (chunk) {
    reply += chunk;
    var last = /^(\d)\d\d(?: .*)?\r\n$/m.exec(reply);
    if (last === null) return;
    reply = '';
    if (last[1] > '3') fail(UNAVAILABLE, last[0].trim());
    if (commands.length > 0) socket.write(Buffer.concat([Buffer.from(commands.shift()), Buffer.from('\r\n')]));
    else socket.write('QUIT\r\n', function () { process.exit(0); });
  });
}

if (require.main === module) {
  var envelope = parse(process.argv.slice(2));
  var chunks = [];
  process.stdin.on('data', function (chunk) { chunks.push(chunk); });
  process.stdin.on('end', function () { send(Buffer.concat(chunks).toString('latin1'), envelope); });
} else {
  redirect();
}
