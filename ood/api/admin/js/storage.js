// What takes an app's disk space, and what it would lose with its server.

import { appPath } from "./api.js";
import { h, text } from "./dom.js";
import { ago, bytes, dateTime } from "./format.js";
import { apps, polled } from "./live.js";
import { grid } from "./ui.js";

/** ood answers from its cache, so asking is cheap. */
const RELOAD_MS = 5000;
const KINDS = { data: "Data", directory: "App directory", databases: "Databases", releases: "Releases", snapshots: "Snapshots", caches: "Build caches", logs: "Logs" };
const NIGHTLY_REASONS = { slow: ", because a backup takes too long to run hourly", delays: ", because a backup has delayed requests", unmeasured: ", until a backup has been timed" };
export const standbyLoss = (gap) =>
  gap ? `data that the standby misses: ${gap}` : "no rows; up to 30s of other changes";
const NAMED_INTERVALS = { 3600000: "hourly", 86400000: "nightly" };

/** What an app would lose with its server; empty if it has no backup interval. */
export function serverLoss(name, { offSite, intervalMs, intervalReason }) {
  const standby = apps.get(name)?.standby;
  if (standby?.inSync) return `${standbyLoss(standby.gap)} (standby on ${standby.standby})`;
  if (!intervalMs) return "";
  if (!offSite) return "all data (no off-site backup)";
  const interval = NAMED_INTERVALS[intervalMs] ?? `every ${Math.round(intervalMs / 60000)} min`;
  return `changes since ${dateTime(offSite)} (backed up ${interval}${NIGHTLY_REASONS[intervalReason] ?? ""})`;
}

function largest(use) {
  const list = Object.entries(use.largest).map(([name, size]) => `${name} ${bytes(size)}`).join(", ");
  return list && use.kind === "releases" ? `in the current one: ${list}` : list;
}

function total({ uses, measured, measuring }) {
  if (!measured) return measuring ? "Being measured …" : "Not measured yet";
  return `${bytes(uses.reduce((sum, use) => sum + use.bytes, 0))} in total, measured ${ago(measured)}`;
}

/** Only for administrators: others may not see the names of the app's directories. */
export async function storageTab(root, name) {
  const source = polled(() => appPath(name, "storage"), RELOAD_MS);
  const summary = h("small");
  const table = grid("Disk space", "", [["Used by", "name", (use) => KINDS[use.kind]], ["Size", "n", (use) => bytes(use.bytes)],
    ["Largest", "whole", largest]], (use) => use.kind);
  root.append(h("div.heading", h("h2", "Disk space"), summary), table.node);
  await source.ready;
  return {
    draw() {
      const storage = source.get();
      text(summary, source.error || [total(storage), storage.error].filter(Boolean).join("; "));
      table.update(storage?.uses ?? []);
    },
  };
}
