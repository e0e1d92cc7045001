'use strict';
/**
 * Corrects redirects to the worker's own address, as ood's proxy does for the requests that it sees. Next.js, for one,
 * builds `request.url` from the port that it listens on.
 */
const { guarded } = require('./guarded.cjs');

/** The same hosts as in `ood/proxy/core/forward.py`. */
const OWN_LOCATION = /(\r\nlocation: )https?:\/\/(?:localhost|127\.0\.0\.1|0\.0\.0\.0|\[::1?\]):(\d+)(?=[/?#\r])/i;
const HOST = /^(?:[\w.-]+|\[[\da-f:.]+\])(?::\d+)?$/i;
const CREATED = 201;

/** `requests` tells which sockets ood has handed over. */
function correctRedirects(ServerResponse, requests) {
  const { prototype } = ServerResponse;
  const { _storeHeader: storeHeader } = prototype;
  const correct = guarded((response) => {
    const { req: request, _header: head } = response;
    if (requests.fromClient(request.socket)) response._header = corrected(head, request, request.socket.server);
  });
  // Every way to set a header ends here, and the head is sent afterwards.
  prototype._storeHeader = function storeCorrected(firstLine, headers) {
    storeHeader.call(this, firstLine, headers);
    const status = this.statusCode;
    if (status >= CREATED && status < 400) correct(this);
  };
}

function corrected(head, { headers }, server) {
  return head.replace(OWN_LOCATION, (location, name, port) => {
    const address = server.address(); // null once the server is closed
    if (port !== String(address === null ? process.env.PORT : address.port)) return location;
    // The guard has set these, or a web server in front of ood.
    const host = headers['x-forwarded-host'] || headers.host || '';
    const scheme = headers['x-forwarded-proto'] === 'https' ? 'https' : 'http';
    return HOST.test(host) ? `${name}${scheme}://${host}` : location;
  });
}

module.exports = { correctRedirects };
