'use strict';
const fs = require('node:fs/promises');
const { postgres, redis, host } = require('./stores');

const column = async (query) => (await postgres.query(query)).rows.flatMap(Object.values);
const routes = {
  'POST orders': (id) => postgres.query('INSERT INTO orders (id) VALUES ($1)', [id]),
  'POST sessions': (id) => redis.sadd('sessions', id),
  'POST uploads': async (id) => {
    await fs.mkdir('uploads', { recursive: true });
    await fs.writeFile(`uploads/${id}`, id);
  },
  'GET orders': () => column('SELECT id FROM orders'),
  'GET sessions': () => redis.smembers('sessions'),
  'GET uploads': () => fs.readdir('uploads'),
  'GET tables': () => column("SELECT tablename FROM pg_tables WHERE schemaname = 'public'"),
  'GET jobs': () => column("SELECT DISTINCT job FROM runs WHERE at > now() - interval '6 s'"),
};

require('node:http')
  .createServer(async ({ method, url }, response) => {
    const [, store, id] = url.split('/');
    try {
      const result = await routes[`${method} ${store}`]?.(id);
      response.end(JSON.stringify(id ? { host, at: Date.now() / 1000 } : (result ?? [])));
    } catch (error) {
      response.writeHead(500).end(error.message);
    }
  })
  .listen(process.env.PORT);
