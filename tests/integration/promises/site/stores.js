// Places for numbered values. read() returns [number, MD5] pairs. Databases are reached through
// their client programs, so that an update has nothing to install.
const { execFile } = require("child_process");
const { createHash } = require("crypto");
const fs = require("fs");
const { psql, registry, schemas } = require("./site.json");

const { env } = process;
const NO_TABLE = /relation "writes" does not exist|writes' doesn't exist|no such table/;
const md5 = (content) => createHash("md5").update(content).digest("hex");

function run(program, args, input, more = {}) {
  return new Promise((resolve, reject) => {
    const options = { env: { ...env, ...more }, maxBuffer: 1 << 26 };
    const child = execFile(program, args, options, (error, output, complaint) =>
      error ? reject(new Error(complaint || `${program} failed`)) : resolve(output),
    );
    child.stdin.on("error", () => {}).end(input);
  });
}

// A missing table is lost data, unlike a server that is down for a moment.
async function pairs(output) {
  const text = await output.catch((error) => {
    if (NO_TABLE.test(error.message)) return "";
    throw error;
  });
  return text.split("\n").filter(Boolean).map((line) => line.split(/[|\t]/));
}

const directory = (path) => ({
  async write(number, body) {
    fs.mkdirSync(path, { recursive: true });
    fs.writeFileSync(`${path}/${number}.txt`, body);
  },
  async read() {
    const names = fs.existsSync(path) ? fs.readdirSync(path) : [];
    return names
      .filter((name) => /^\d+\.txt$/.test(name))
      .map((name) => [parseInt(name), md5(fs.readFileSync(`${path}/${name}`))]);
  },
});

let values = {};
const memory = {
  load() {
    if (fs.existsSync("values.json")) values = JSON.parse(fs.readFileSync("values.json"));
  },
  async write(number, body) {
    const next = { ...values, [number]: md5(body) };
    fs.writeFileSync("values.json~", JSON.stringify(next));
    fs.renameSync("values.json~", "values.json");
    values = next;
  },
  read: async () => Object.entries(values),
};

const SQLITE = `
import hashlib, sqlite3, sys
database = sqlite3.connect("data/site.sqlite", timeout=30, isolation_level=None)
database.create_function("md5", 1, lambda body: hashlib.md5(body).hexdigest())
for statement in sys.stdin.read().split(";"):
    for row in database.execute(statement):
        print(*row, sep="|")
database.close()
`;
function inSqlite(sql) {
  fs.mkdirSync("data", { recursive: true });
  return run("/usr/bin/python3", ["-IS", "-c", SQLITE], sql);
}
const sqlite = {
  setup: () => inSqlite(`PRAGMA journal_mode = WAL; ${schemas.sqlite}`),
  write: (number, body) =>
    inSqlite(`INSERT INTO writes VALUES (${number}, x'${body.toString("hex")}')`),
  read: () => pairs(inSqlite("SELECT number, md5(body) FROM writes")),
};

const inPostgres = (sql) => run(psql, ["-XqAt", "--set=ON_ERROR_STOP=1"], sql);
const postgres = {
  setup: () => inPostgres(schemas.postgres),
  write(number, body, times) {
    const text = `convert_from('\\x${body.toString("hex")}', 'UTF8')`;
    const object = `lo_from_bytea(0, convert_to(repeat(${text}, ${times}), 'UTF8'))`;
    const values = times > 1 ? `'', ${object}` : `${text}, NULL`;
    return inPostgres(`INSERT INTO writes VALUES (${number}, ${values})`);
  },
  read() {
    const stored = "(SELECT lo_get(oid) FROM pg_largeobject_metadata WHERE oid = object)";
    const content = `convert_to(body, 'UTF8') || coalesce(${stored}, '')`;
    return pairs(inPostgres(`SELECT number, md5(${content}) FROM writes`));
  },
  damage: () => inPostgres("UPDATE writes SET body = body || '!'"),
};

function inMariadb(sql) {
  const url = new URL(env.SITE_MARIADB);
  const login = ["-h", url.hostname, "-P", url.port, "-u", url.username, url.pathname.slice(1)];
  return run("mariadb", ["--no-defaults", "-BN", ...login], sql, { MYSQL_PWD: url.password });
}
const mariadb = {
  setup: () => inMariadb(schemas.mariadb),
  write: (number, body, times) =>
    inMariadb(`INSERT INTO writes VALUES (${number}, REPEAT(x'${body.toString("hex")}', ${times}))`),
  read: () => pairs(inMariadb("SELECT number, md5(body) FROM writes")),
  damage: () => inMariadb("UPDATE writes SET body = CONCAT(body, '!')"),
};

function inRedis(...command) {
  const url = new URL(env.SITE_REDIS);
  const args = ["-e", "--raw", "-h", url.hostname, "-p", url.port, ...command];
  return run("redis-cli", args, "", { REDISCLI_AUTH: url.password });
}
const redis = {
  async write(number, body) {
    await inRedis("HSET", "writes", `${number}`, body.toString("hex"));
    // Only a cluster's machines lose power, which Redis survives with what it has saved.
    if (registry) await inRedis("SAVE");
  },
  async read() {
    const fields = (await inRedis("HGETALL", "writes")).matchAll(/^(\d+)\n(.*)$/gm);
    return [...fields].map(([, number, hex]) => [number, md5(Buffer.from(hex, "hex"))]);
  },
  damage() {
    const change = "redis.call('HSET', 'writes', field, '21')";
    return inRedis("EVAL", `for _, field in ipairs(redis.call('HKEYS', 'writes')) do ${change} end`, "0");
  },
};

const inMongodb = (program, input, ...options) =>
  run(program, [`--uri=${env.SITE_MONGODB}`, "--collection=writes", ...options], input);
const toMongodb = (documents, mode) =>
  inMongodb("mongoimport", documents.map((d) => JSON.stringify(d)).join("\n"), "--stopOnError", `--mode=${mode}`);
const fromMongodb = async () =>
  (await inMongodb("mongoexport", "")).split("\n").filter(Boolean).map((line) => JSON.parse(line));
const mongodb = {
  write: (number, body, times) => toMongodb([{ _id: number, body: `${body}`.repeat(times) }], "insert"),
  read: async () => (await fromMongodb()).map(({ _id, body }) => [_id, md5(body)]),
  damage: async () => toMongodb((await fromMongodb()).map(({ _id }) => ({ _id, body: "!" })), "upsert"),
};

exports.open = (name) => ({ memory, sqlite, postgres, mariadb, mongodb, redis })[name] ?? directory(name);
