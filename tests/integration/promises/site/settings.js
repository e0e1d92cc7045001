// This app's part of site.json, which the test writes with each version.
const site = require("./site.json");
const app = process.env.SITE_APP;

module.exports = { app, version: site.version, registry: site.registry, ...site.apps[app] };
