// The About view: versions of ood and Node.js.

import { request } from "./api.js";
import { h } from "./dom.js";
import { tryAction } from "./failures.js";
import { button, factRows, grid, heading, toast } from "./ui.js";

const COLUMNS = [["Node.js", "name", (item) => (item.version === "system" ? "system" : item.version)],
  ["Apps", "whole", (item) => item.apps.join(", ") || "none"]];

let documentUrl;

/** Open the OpenAPI document in a new tab. On the public domain it needs the session key, which a link doesn't send. */
async function openDocument(event) {
  event.preventDefault();
  await tryAction("Opening the document", async () => {
    documentUrl ??= URL.createObjectURL(new Blob([JSON.stringify(await request("GET", "/openapi.json"), null, 2)], { type: "application/json" }));
    window.open(documentUrl);
  });
}

export async function aboutView(root) {
  const [versions, { versions: nodes }] = await Promise.all([request("GET", "/version"), request("GET", "/node")]);
  const table = grid("Versions of Node.js", "", COLUMNS, (item) => item.version);
  table.update(nodes);
  const update = button("Update Node.js", async () => {
    update.disabled = true;
    await tryAction("Updating Node.js", async () => {
      const changed = (await request("POST", "/node/update", {})).updates.filter((item) => item.before !== item.after);
      toast(changed.length ? changed.map((item) => `${item.app} runs on ${item.after}`).join("; ") : "All apps already run on the newest version");
      table.update((await request("GET", "/node")).versions);
    });
    update.disabled = false;
  }, { title: "Move each app to the newest release of its major version, without downtime" });
  root.append(heading("About"),
    h("dl.card.facts", factRows({ ood: versions.ood, Python: versions.python, Twisted: versions.twisted })),
    h("section", h("div.heading", h("h2", "Node.js"), h("div.actions", update)), table.node),
    h("p", "Everything here, and more, is available on the command line: ", h("code", "ood help"), ". For scripts, see the API's ",
      h("a", { href: "/openapi.json", onclick: openDocument }, "OpenAPI document"), "."));
  return { title: "About" };
}
