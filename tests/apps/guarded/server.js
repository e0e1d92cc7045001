// The same routes on the stock router of the framework that FRAMEWORK names.
'use strict';
const { ROUTES, answer } = require('./routes.js');

const port = Number(process.env.PORT);

function express(create) {
  const app = create();
  if (process.env.GUARDED) app.use('/files', create.static('public'));
  for (const [prefix, handler] of ROUTES) {
    app.use(prefix || '/', async (request, response) => {
      const { headers, body } = await answer(handler, request);
      response.set(headers).send(body);
    });
  }
  app.listen(port);
}

function fastify() {
  const app = require('fastify')();
  app.removeAllContentTypeParsers();
  app.addContentTypeParser('*', (request, payload, done) => done(null));
  for (const [prefix, handler] of ROUTES) {
    for (const path of [prefix || '/', `${prefix}/*`]) {
      app.all(path, async (request, reply) => {
        const { headers, body } = await answer(handler, request.raw);
        return reply.headers(headers).send(body);
      });
    }
  }
  app.listen({ port, host: '0.0.0.0' });
}

function koa() {
  const router = new (require('@koa/router'))();
  for (const [prefix, handler] of ROUTES) {
    router.all([prefix || '/', `${prefix}/(.*)`], async (context) => {
      const { headers, body } = await answer(handler, context.req);
      context.set(headers);
      context.body = body;
    });
  }
  new (require('koa'))().use(router.routes()).listen(port);
}

function hono() {
  const app = new (require('hono').Hono)();
  for (const [prefix, handler] of ROUTES) {
    app.all(`${prefix}/*`, async (context) => {
      const { headers, body } = await answer(handler, context.env.incoming);
      return context.body(body, 200, headers);
    });
  }
  require('@hono/node-server').serve({ fetch: app.fetch, port });
}

({
  express4: () => express(require('express4')),
  express5: () => express(require('express5')),
  fastify,
  koa,
  hono,
})[process.env.FRAMEWORK]();
