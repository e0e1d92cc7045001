// An app's settings, for tabs that show a few of them.

import { appPath, request, rights } from "./api.js";
import { showLoadError } from "./failures.js";
import { redraw, reloadOn } from "./live.js";

/** Return `{ values, save(changes), close() }`. The values stay current, and are empty for read-only users. */
export async function watchConfig(name) {
  const config = { values: {}, save };
  let lastLoad = 0;
  async function load() {
    lastLoad += 1;
    const id = lastLoad;
    const values = rights.mayDevelop ? await request("GET", appPath(name, "config")) : {};
    if (id === lastLoad) config.values = values;
    redraw();
  }
  async function save(changes) {
    await request("PATCH", appPath(name), changes);
    await load();
  }
  await load();
  // The app's page reports a deleted app.
  config.close = reloadOn("configured", name, () => load().catch((problem) => problem.status !== 404 && showLoadError(problem)));
  return config;
}
