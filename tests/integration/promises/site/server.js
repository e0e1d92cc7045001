// POST /APP/setup           creates the tables
// POST /APP/write?store=S&number=N&times=T   stores the body, repeated T times
// GET  /APP/data            {"version": 1, "stores": {STORE: {NUMBER: MD5}}}
// GET  /APP/credentials     the variables for its databases
// POST /APP/read-with?store=S   reads a database with the variables in the body
// GET  /APP/dotenv          its .env file
// GET  /APP/staff           a page that an access rule closes
const fs = require("fs");
const http = require("http");
const { buffer } = require("stream/consumers");
const { claim } = require("./claim");
const { app, fault, stores, version } = require("./settings");
const { open } = require("./stores");

if (fault === "start") throw new Error("this version doesn't start");
new URL(process.env.VENDOR_ADDRESS ?? "https://vendor.example");
claim("worker");
for (const name of stores) open(name).load?.();

const routes = {
  "/": async () => "up",
  [`/${app}/setup`]: async () => {
    for (const name of stores) await open(name).setup?.();
    return "ready";
  },
  [`/${app}/write`]: async (query, request) => {
    const [number, times] = ["number", "times"].map((key) => Number(query.get(key)));
    await open(query.get("store")).write(number, await buffer(request), times);
    return "written";
  },
  [`/${app}/data`]: async () => {
    const read = stores.map(async (name) => [name, Object.fromEntries(await open(name).read())]);
    return JSON.stringify({ version, stores: Object.fromEntries(await Promise.all(read)) });
  },
  [`/${app}/staff`]: async () => "for staff only",
  [`/${app}/dotenv`]: async () => (fs.existsSync(".env") ? fs.readFileSync(".env") : ""),
  [`/${app}/credentials`]: async () =>
    JSON.stringify(Object.entries(process.env).filter(([key]) => /^PG|^SITE_(?!APP)/.test(key))),
  [`/${app}/read-with`]: async (query, request) => {
    Object.assign(process.env, Object.fromEntries(JSON.parse(await buffer(request))));
    return JSON.stringify(await open(query.get("store")).read());
  },
};

http
  .createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, "http://site");
    if (fault === "page") return response.writeHead(500).end("this version fails");
    if (!routes[pathname]) return response.writeHead(404).end();
    try {
      response.end(await routes[pathname](searchParams, request));
    } catch (error) {
      response.writeHead(500).end(error.message);
    }
  })
  .listen(process.env.PORT);
