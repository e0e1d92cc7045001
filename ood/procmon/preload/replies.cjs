'use strict';
/**
 * Tells from the bytes of an outgoing connection whether every request on it has its whole reply. Silence proves
 * nothing: a server may send a part of its reply, or answer only the first of two requests.
 */

/** A longer conversation isn't kept, and never counts as answered. */
const CONVERSATION_BYTES_MAX = 256 * 1024;
/** A client's first message to PostgreSQL has its length, and then the protocol's major version. */
const POSTGRES_VERSION = 3;
const POSTGRES_IDLE = 'Z\0\0\0\x05I';

/**
 * Return the types of PostgreSQL's messages, one letter each; `?` stands for an incomplete one.
 * @param {Buffer} bytes
 */
function postgresMessages(bytes) {
  let [types, at] = ['', 0];
  for (; at + 5 <= bytes.length; at += 1 + bytes.readUInt32BE(at + 1)) {
    types += String.fromCharCode(bytes[at]);
  }
  return at === bytes.length ? types : `${types}?`;
}

/**
 * The server sends ReadyForQuery (Z) after the login (p), and for each Query (Q) and Sync (S). It may hang up on a
 * session that stays in a transaction, or that has asked for a timeout.
 * @param {Buffer} sent
 * @param {Buffer} received
 */
function isPostgresIdle(sent, received) {
  const requests = postgresMessages(sent.subarray(sent.readUInt32BE(0)));
  const replies = postgresMessages(received);
  const expected = 1 + requests.replace(/[^QS]/g, '').length;
  const isAnswered =
    /(^|[pQS])$/.test(requests) && replies.replace(/[^Z]/g, '').length === expected;
  const isOutsideTransaction = received.toString('latin1').endsWith(POSTGRES_IDLE);
  return (
    isAnswered && isOutsideTransaction && !/idle_session_timeout/i.test(sent.toString('latin1'))
  );
}

/**
 * Count the values in a stream of Redis's protocol; return NaN if the last one is incomplete.
 * @param {string} text
 */
function countRedisValues(text) {
  let [values, missing, at] = [0, 0, 0];
  while (at < text.length) {
    const end = text.indexOf('\r\n', at);
    if (end < 0) return NaN;
    const [type, size] = [text[at], Number(text.slice(at + 1, end))];
    if (missing === 0) values++;
    else missing--;
    at = end + 2;
    if ('$=!'.includes(type) && size >= 0) at += size + 2;
    else if ('*~>%'.includes(type) && size > 0) missing += type === '%' ? 2 * size : size;
  }
  return at === text.length && missing === 0 ? values : NaN;
}

class Conversation {
  constructor() {
    /** @type {Record<'sent' | 'received', Buffer[]>} */
    this.chunks = { sent: [], received: [] };
    this.bytes = 0;
  }

  /**
   * @param {'sent' | 'received'} direction
   * @param {any} data
   * @param {unknown} encoding
   */
  add(direction, data, encoding) {
    const named = /** @type {BufferEncoding} */ (typeof encoding === 'string' ? encoding : 'utf8');
    this.bytes += Buffer.byteLength(data, named);
    // A copy, because drivers reuse their buffers.
    if (this.bytes <= CONVERSATION_BYTES_MAX) this.chunks[direction].push(Buffer.from(data, named));
  }

  /**
   * Whether no reply is outstanding; false for any protocol but those of PostgreSQL, Redis and HTTP/1.
   * @param {boolean} isReferenced whether the socket keeps the process alive
   */
  isAnswered(isReferenced) {
    if (this.bytes > CONVERSATION_BYTES_MAX) return false;
    const sent = Buffer.concat(this.chunks.sent);
    const received = Buffer.concat(this.chunks.received);
    if (sent.length >= 8 && sent.readUInt16BE(4) === POSTGRES_VERSION) {
      return isPostgresIdle(sent, received);
    }
    const [requests, replies] = [sent.toString('latin1'), received.toString('latin1')];
    if (/^\*\d+\r\n\$/.test(requests)) {
      return countRedisValues(requests) === countRedisValues(replies);
    }
    // HTTP clients unreference a connection when it returns to their pool.
    return /^HTTP\/1\.1 [2-5]/.test(replies) && !isReferenced;
  }
}

module.exports = { Conversation };
