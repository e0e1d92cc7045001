'use strict';
/** Answers ood's `ask` messages, each by calling a function of a module in this directory. */

/** In base64, this much fits into a message. */
const PIECE_BYTES = 45 * 1024;
const ERROR_LENGTH = 200;
/** In JSON: an escaped backslash, or half of a surrogate pair, which ood can't decode. */
const LONE_SURROGATE = /(\\\\)|\\ud[89a-f]../g;

/** @typedef {import('./member.cjs').Member} Member */

/**
 * Call `MODULE.FUNCTION(request, member)`, and send its result or error.
 * @param {Member} member
 * @param {{id: number, request: {type: string}}} message
 */
async function answer(member, { id, request }) {
  try {
    const [name, method] = request.type.split('.');
    const result = await require(`./${name}.cjs`)[method](request, member);
    const json = JSON.stringify(result ?? null).replace(LONE_SURROGATE, (_, kept) => kept ?? '?');
    sendPieces(member, id, Buffer.from(json), false);
  } catch (error) {
    const reason = error instanceof Error ? String(error.message) : 'unknown error';
    sendPieces(member, id, Buffer.from(reason.slice(0, ERROR_LENGTH)), true);
  }
}

/**
 * Send one piece at a time, so that other messages don't queue up behind a long reply.
 * @param {Member} member
 * @param {number} id
 * @param {Buffer} bytes
 * @param {boolean} failed
 */
function sendPieces(member, id, bytes, failed) {
  const more = bytes.length > PIECE_BYTES;
  const piece = { ood: 'reply', id, data: bytes.toString('base64', 0, PIECE_BYTES), more, failed };
  member.join.send(piece, undefined, (/** @type {number} */ errno) => {
    if (more && !errno) sendPieces(member, id, bytes.subarray(PIECE_BYTES), failed);
  });
}

module.exports = { answer };
