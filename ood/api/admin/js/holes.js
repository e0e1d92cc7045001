// The known holes in an app's packages, and the update that closes them.

import * as actions from "./actions.js";
import { appPath, request } from "./api.js";
import { deployNow } from "./deploying.js";
import { h, show, text } from "./dom.js";
import { beginAction } from "./failures.js";
import { count, dateTime } from "./format.js";
import { button, grid } from "./ui.js";

/** Pause before a report is fetched again while the check of a new release runs; no event tells of its end. */
const PENDING_MS = 2000;

function summary({ fault, checked, packages, holes, skipped }) {
  if (fault) return `Not scanned ${checked ? `since ${dateTime(checked)}` : "yet"}: ${fault}.`;
  const open = holes.filter((hole) => !hole.development && !hole.acknowledged).length;
  const rest = skipped.length ? ` Not scanned: ${skipped.join(", ")}.` : "";
  return `${count(open, "open vulnerability", "open vulnerabilities")} in ${count(packages, "package")}, as of ${dateTime(checked)}.${rest}`;
}

export function holeList(name) {
  const state = h("p.summary", { role: "status" });
  const check = button("Scan now", () => load("POST", beginAction("Scan").failed));
  const close = button("Patch vulnerabilities", () => deployNow(name, { security: true }), { class: "btn develop" });
  const table = grid("Known vulnerabilities", "", [["Package", "name", (hole) => `${hole.package} ${hole.version}`],
    ["Severity", "", (hole) => (hole.acknowledged ? "acknowledged" : hole.malware ? "malware" : hole.severity)],
    ["Advisory", "source", (hole) => `${hole.advisory}: ${hole.title}`], ["Fixed in", "", (hole) => hole.fixedIn || hole.remedy]],
  (hole) => `${hole.package} ${hole.version} ${hole.advisory}`);
  const node = show(h("section.stack", h("div.heading", h("h2", "Vulnerabilities"), h("div.actions", check, close)), state, table.node), false);
  let shown = null;
  let staleAt = Infinity;
  async function load(method, onError) {
    check.disabled = true;
    staleAt = Infinity;
    try {
      const report = await request(method, appPath(name, "audit"));
      const holes = report.holes.filter((hole) => !hole.development);
      if (report.pending) staleAt = performance.now() + PENDING_MS;
      text(state, summary(report));
      table.update(holes);
      show(table.node, holes.length > 0);
      show(close, report.fixes.length > 0);
      show(node, true);
    } catch (problem) {
      onError?.(problem); // without a click, checks may be turned off
    }
    check.disabled = false;
  }
  return {
    node,
    draw(app) {
      const basis = JSON.stringify([app.release, app.findings]);
      if ((app.type !== "static" || app.release) && (basis !== shown || performance.now() > staleAt)) load("GET");
      shown = basis;
      close.disabled = actions.work.has(name);
    },
  };
}
