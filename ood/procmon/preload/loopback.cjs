'use strict';
/**
 * Preloaded into workers with a port of their own: a server that would open that port on all addresses opens it on
 * loopback, so that visitors can't go round ood.
 *
 * `listen()` with a host is asynchronous, and apps read `address()` right after one without. So the address is changed
 * where Node binds it. Use only old syntax here: `handoff never` is for any version of Node.
 */
var prototype = require('net').Server.prototype;
var bind = prototype._listen2;
var PORT = Number(process.env.PORT);
var IPV6_ONLY = 1;

prototype._listen2 = function bindToLoopback(address, port, _family, _backlog, fd, flags) {
  var args = Array.prototype.slice.call(arguments);
  var everywhere = !address || address === '::' || address === '0.0.0.0';
  if (everywhere && Number(port) === PORT && typeof fd !== 'number') {
    // An app may open one server for each family.
    var ipv6 = address !== '0.0.0.0' && (flags & IPV6_ONLY) !== 0;
    args[0] = ipv6 ? '::1' : '127.0.0.1';
    args[2] = ipv6 ? 6 : 4;
  }
  return bind.apply(this, args);
};
