// Makes the suite's server listen on loopback only; by default it listens on all addresses.
const { Server } = require('node:net')

const listen = Server.prototype.listen
Server.prototype.listen = function (port, ...more) {
  return listen.call(this, { port: Number(port), host: '127.0.0.1' }, ...more)
}
