// Adapts the suite's server: it listens on loopback only, and reads the fields that suite.mjs has moved.
const http = require('node:http')
const { Server } = require('node:net')

const listen = Server.prototype.listen
Server.prototype.listen = function (port, ...more) {
  return listen.call(this, { port: Number(port), host: '127.0.0.1' }, ...more)
}

const emit = http.Server.prototype.emit
http.Server.prototype.emit = function (event, request, ...more) {
  if (event === 'request' && request.headers.referer) {
    Object.assign(request.headers, Object.fromEntries(new URL(request.headers.referer).searchParams))
  }
  return emit.call(this, event, request, ...more)
}
