// Lets Neon's driver reach a PostgreSQL server on this machine. It speaks WebSocket and HTTP to
// Neon's proxy, so this stands in for that proxy. Connections to other hosts stay as they are.
// Bundlers also compile this file for runtimes without Node's modules, so it requires none.
'use strict';

const LOOPBACK = ['127.0.0.1', 'localhost'];
const AS_TEXT = { getTypeParser: () => (/** @type {string} */ text) => text };

/** @param {string} name */
function builtin(name) {
  return (
    globalThis.process.getBuiltinModule?.(name) ??
    import(/* webpackIgnore: true */ /* @vite-ignore */ name)
  );
}

/**
 * Return a WebSocket class that is a plain TCP connection to a client's server.
 * @param {any} client
 */
function directSocket(client) {
  return class {
    constructor() {
      /** @type {Record<string, (event?: unknown) => void>} */
      this.listeners = {};
      this.socket = this.open();
    }

    async open() {
      /** @type {any[]} */
      const [net, crypto] = await Promise.all(['node:net', 'node:crypto'].map(builtin));
      globalThis.crypto ??= crypto.webcrypto; // for the password exchange on Node 18
      /** @type {import('node:net').Socket} */
      const socket = net.connect({ host: client.host, port: client.port, noDelay: true });
      socket.on('connect', () => this.listeners.open());
      socket.on('data', (data) => this.listeners.message({ data }));
      socket.on('error', (error) => this.listeners.error(error));
      socket.on('close', () => this.listeners.close());
      client.ref = () => socket.ref();
      client.unref = () => socket.unref();
      return socket;
    }

    /** @param {string} type @param {(event?: unknown) => void} listener */
    addEventListener(type, listener) {
      this.listeners[type] = listener;
    }

    /** @param {Uint8Array} data */
    send(data) {
      const copy = new Uint8Array(data);
      this.socket.then((socket) => socket.writable && socket.write(copy));
    }

    close() {
      this.socket.then((socket) => socket.end());
    }
  };
}

/** @param {any} client @param {{query: string, params: unknown[]}} request */
async function runQuery(client, { query, params }) {
  const options = { text: query, values: params, rowMode: 'array', types: AS_TEXT };
  const { command, rowCount, fields, rows } = [await client.query(options)].flat().pop();
  return { command, rowCount, fields, rows };
}

/** @param {any} client @param {any[]} queries @param {Record<string, string>} headers */
async function runTransaction(client, queries, headers) {
  const level = /^(Read|Repeatable)?([A-Za-z]+)$/.exec(headers['Neon-Batch-Isolation-Level'] ?? '');
  const modes = [
    level ? `ISOLATION LEVEL ${level.slice(1).join(' ')}` : '',
    headers['Neon-Batch-Read-Only'] === 'true' ? 'READ ONLY' : '',
    headers['Neon-Batch-Deferrable'] === 'true' ? 'DEFERRABLE' : '',
  ];
  await client.query(`BEGIN ${modes.join(' ')}`);
  const results = [];
  for (const query of queries) results.push(await runQuery(client, query));
  await client.query('COMMIT');
  return { results };
}

/**
 * Answer a request of `neon()`. As with Neon, no transaction outlasts it.
 * @param {any} pool @param {{body: string, headers: Record<string, string>}} request
 */
async function answer(pool, { body, headers }) {
  const client = await pool.connect();
  try {
    const request = JSON.parse(body);
    const result = request.queries
      ? await runTransaction(client, request.queries, headers)
      : await runQuery(client, request);
    return { ok: true, json: async () => result };
  } catch (/** @type {any} */ error) {
    return { ok: false, status: 400, json: async () => ({ ...error, message: error.message }) };
  } finally {
    // After an error, the server has yet to report its state.
    const isIdle = client.readyForQuery && client.oodStatus === 'I';
    if (isIdle) client.release();
    else client.query('ROLLBACK').then(() => client.release(), client.release);
  }
}

/** @param {any} driver @param {string} connectionString */
function createPool(driver, connectionString) {
  const pool = new driver.Pool({ connectionString, allowExitOnIdle: true });
  pool.on('error', () => {}); // it replaces a lost connection
  pool.on('connect', (/** @type {any} */ client) => {
    client.on('error', () => {}); // its query fails, too
    client.connection.on('readyForQuery', (/** @type {any} */ message) => {
      client.oodStatus = message.status;
    });
  });
  return pool;
}

/** @param {any} driver the exports of Neon's package */
module.exports = function connectLocally(driver) {
  const { connect } = driver.Client.prototype;
  driver.Client.prototype.connect = function (/** @type {unknown} */ callback) {
    if (LOOPBACK.includes(this.host)) {
      this.neonConfig.webSocketConstructor = directSocket(this);
      this.neonConfig.pipelineConnect = false;
      this.neonConfig.coalesceWrites = false;
      this.neonConfig.forceDisablePgSSL = true;
    }
    return connect.call(this, callback);
  };

  const pools = new Map();
  /** @type {typeof fetch | undefined} */
  let ownFetch;
  /** @param {string} endpoint @param {any} request */
  function fetchFunction(endpoint, request) {
    const url = request.headers['Neon-Connection-String'];
    if (!LOOPBACK.includes(new URL(url).hostname)) return (ownFetch ?? fetch)(endpoint, request);
    if (!pools.has(url)) pools.set(url, createPool(driver, url));
    return answer(pools.get(url), request);
  }
  Object.defineProperty(driver.neonConfig, 'fetchFunction', {
    get: () => fetchFunction,
    set(value) {
      ownFetch = value;
    },
  });
};
