'use strict';
/** Tells ood whether a process could still open another server. */

/**
 * Whether the process would exit if it had no servers: it waits for no timer, connection, child or thread.
 * @param {unknown} _request
 * @param {any} member
 */
function hasFinished(_request, { join }) {
  // Rule out what is cheap to see: a report looks up the name of each connection's peer.
  const waitsFor = process.getActiveResourcesInfo();
  if (waitsFor.some((type) => type !== 'PipeWrap' && type !== 'TCPServerWrap')) return false;
  join.pipe.unref();
  try {
    const { libuv } = /** @type {{ libuv: any[] }} */ (process.report.getReport());
    return libuv.some((entry) => entry.type === 'loop' && entry.is_active === false);
  } finally {
    if (join.refs > 0) join.pipe.ref();
  }
}

module.exports = { hasFinished };
