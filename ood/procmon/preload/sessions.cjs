'use strict';
/** Detects sessions that are kept in one process's memory: any other process replaces such a cookie with a new one. */

const SESSION = /^\s*([^=;\s]*(?:sess|sid)[^=;\s]*)=([^;]+)/i;
/** Enough for the visitors of several minutes. */
const MAX_REMEMBERED = 10_000;

/** Counts the session cookies that responses replaced. */
class Sessions {
  constructor() {
    this.own = 0; // set by this process, and replaced at a login, say
    this.foreign = 0; // set by another process
    this.issued = new Set(); // hashes of the cookies that this process set
  }

  record(response) {
    const fields = response.getHeader('set-cookie');
    if (fields === undefined || response.req === undefined) return;
    for (const field of Array.isArray(fields) ? fields : [fields]) {
      const match = SESSION.exec(field);
      if (match !== null) this.replace(match[1], match[2], response.req.headers.cookie);
    }
  }

  replace(name, value, cookies) {
    const sent = typeof cookies === 'string' ? valueOf(cookies, name) : '';
    if (sent === value) return;
    if (sent !== '') {
      if (this.issued.has(hashOf(sent))) this.own++;
      else this.foreign++;
    }
    if (this.issued.size >= MAX_REMEMBERED) this.issued.delete(this.issued.values().next().value);
    this.issued.add(hashOf(value));
  }
}

/** Return a cookie's value, or '' if it is missing. */
function valueOf(cookies, name) {
  for (const cookie of cookies.split(';')) {
    const text = cookie.trimStart();
    if (text.startsWith(name) && text[name.length] === '=') return text.slice(name.length + 1).trimEnd();
  }
  return '';
}

/** Hash a cookie, so that its value isn't kept in memory. */
function hashOf(text) {
  let hash = 0;
  for (let i = 0; i < text.length; i++) hash = (Math.imul(hash, 31) + text.charCodeAt(i)) | 0;
  return hash;
}

module.exports = { Sessions };
