// Handlers that mark each answer with the right that a client needs to see it: mark(RIGHT).
'use strict';

const { SITE, RIGHT = 'anybody', BODY_LIMIT, GUARDED, OFFICE, CACHE } = process.env;

/** What apps send with personal pages, by the parameter `style`. None says that all may have them. */
const STYLES = {
  none: {},
  dated: { 'Last-Modified': 'Sun, 06 Nov 1994 08:49:37 GMT' },
  fresh: { 'Cache-Control': 'max-age=60' },
  strict: { 'Cache-Control': 'max-age=60, must-revalidate' },
  shared: { 'Cache-Control': 's-maxage=1, stale-while-revalidate=600' },
  file: { 'Cache-Control': 'public, max-age=0' },
  cookie: { 'Cache-Control': 'max-age=60', Vary: 'Cookie' },
  private: { 'Cache-Control': 'private, max-age=60' },
};

/** A credential is `key-NAME` in any header. */
function user({ headers }) {
  return /key-(ann|bob)/.exec(Object.values(headers).join())?.[1];
}

function personal(request) {
  const name = user(request);
  const headers = STYLES[/style=(\w+)/.exec(request.url)?.[1]];
  return { right: name ? `user ${name}` : 'anybody', headers };
}

function byAddress(headers) {
  return (request) => ({ right: `address ${request.headers['x-forwarded-for']}`, headers });
}

async function form(request) {
  let length = 0;
  try {
    for await (const chunk of request) length += chunk.length;
  } catch { /* the client or ood has cut it off */ }
  return { right: length > Number(BODY_LIMIT) ? 'long body' : 'anybody' };
}

/** A script that says it is for everybody, as file servers do, whoever may have it. */
function asset(request) {
  const headers = { 'Content-Type': 'text/javascript', 'Cache-Control': 'public, max-age=31536000, immutable' };
  const inOffice = request.headers['x-forwarded-for'] === OFFICE;
  const loginPage = { right: 'anybody' };
  if (/office/.test(request.url)) return inOffice ? { right: `address ${OFFICE}`, headers } : loginPage;
  if (/members/.test(request.url)) return user(request) ? { right: 'member', headers } : loginPage;
  return { right: 'anybody', headers };
}

const needs = (right) => () => ({ right });

const PROTECTED = [
  ['/admin', needs('password')],
  ['/office/health', needs('anybody')],
  ['/office', needs('office')],
  ['/login', needs(`login ${SITE}`)],
  ['/form', form],
];

/** Handlers by path prefix; the first match wins. */
const ROUTES = [
  ...(GUARDED ? PROTECTED : []),
  ...(CACHE ? [] : [['/assets', asset]]), // the setting `cache` takes `public` at its word
  ['/me', personal],
  ['/mine', personal],
  ['/address', byAddress({ 'Cache-Control': 'max-age=60', Vary: 'X-Forwarded-For' })],
  ['/region', byAddress({ 'Cache-Control': 'private' })],
  ['/news', () => ({ right: 'anybody', headers: { 'Cache-Control': 'public, max-age=60' } })],
  ['', needs('anybody')],
];

/** RIGHT is what the whole site needs. */
async function answer(handler, request) {
  const { right, headers } = await handler(request);
  const body = `mark(${right}) mark(${RIGHT}) site(${SITE})`;
  return { headers: { ...headers, 'X-Mark': body }, body };
}

module.exports = { ROUTES, answer };
