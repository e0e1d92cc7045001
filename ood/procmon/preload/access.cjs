'use strict';
/** Sends access log entries to ood in batches. Loaded only if the app has an access log. */
const { guarded, setTimeout } = require('./guarded.cjs');

/** Maximum delay of an entry; ood itself writes the log once a second. */
const FLUSH_MILLISECONDS = 250;
/** Batch size in characters; even at two bytes each, it stays below the 64 KiB limit of a message. */
const BATCH_LENGTH = 24 * 1024;
/** Entries are only counted while more than this is waiting for ood to read it. */
const MAX_BACKLOG_BYTES = 256 * 1024;
/** Longer values are truncated. */
const MAX_TARGET = 2048;
const MAX_REFERER = 1024;
const MAX_VALUE = 512;

class Access {
  constructor(join) {
    this.join = join;
    this.lines = [];
    this.length = 0;
    this.lost = 0;
    this.due = false;
    process.once('exit', guarded(() => this.flush()));
  }

  /** Copy the fields to log before the app can change them; Express's routers rewrite `url`, for example. */
  begin({ method, url, httpVersion, headers }, socket) {
    return {
      client: socket.remoteAddress || '',
      method,
      target: truncate(url, MAX_TARGET),
      httpVersion,
      referer: truncate(headers.referer, MAX_REFERER),
      agent: truncate(headers['user-agent'], MAX_VALUE),
      host: truncate(headers.host, MAX_VALUE),
      id: truncate(headers['x-request-id'], MAX_VALUE),
    };
  }

  /** Log a finished request. `entry` is from `begin`; `bytes` counts the response body only. */
  end(entry, status, bytes, ms) {
    // An app can change the status after its response, and ood would drop the whole batch.
    if (this.join.backlog > MAX_BACKLOG_BYTES || !(status >= 100 && status <= 999)) {
      this.lost++;
      return;
    }
    const { client, method, target, httpVersion, referer, agent, host, id } = entry;
    const line = JSON.stringify([
      Date.now(), client, method, target, httpVersion, status | 0, bytes, Math.round(ms * 1000) / 1000,
      referer, agent, host, id,
    ]);
    this.lines.push(line);
    this.length += line.length;
    if (this.length > BATCH_LENGTH) this.flush();
    else if (!this.due) this.flushLater();
  }

  flushLater() {
    this.due = true;
    setTimeout(() => {
      this.due = false;
      this.flush();
    }, FLUSH_MILLISECONDS).unref();
  }

  flush() {
    if (this.lines.length === 0 && this.lost === 0) return;
    this.join.sendText(`{"ood":"access","lost":${this.lost},"lines":[${this.lines.join(',')}]}`);
    this.lines = [];
    this.length = 0;
    this.lost = 0;
  }
}

function truncate(value, length) {
  if (value === undefined) return '';
  return value.length > length ? `${value.slice(0, length)}...` : value;
}

module.exports = { Access };
