// An app's snapshots: describe, take, restore and remove.

import * as actions from "./actions.js";
import { appPath, request } from "./api.js";
import { dialog } from "./dialog.js";
import { h } from "./dom.js";
import { tryAction } from "./failures.js";
import { bytes, dateTime } from "./format.js";
import { button, toast } from "./ui.js";
import { releaseText } from "./verdict.js";

export const REPLACING = "Newer data is replaced, but ood keeps a snapshot of it. Visitors wait during the switch.";
export const occasion = ({ kind, reason }) => (kind === "manual" ? "taken manually" : `before ${reason || "an update or a restore"}`);

export const cautions = (snapshot) => [
  ...snapshot.gaps.map((gap) => `Not in that snapshot: ${gap.text}.`),
  snapshot.excluded.length && `Excluded from that snapshot, and left unchanged: ${snapshot.excluded.join(", ")}.`,
  snapshot.inProgress && "That snapshot is still in progress; the restore waits for it.",
  snapshot.fuller && `The snapshot ${snapshot.fuller}, from a later attempt, is more complete.`,
  snapshot.doubtful && "An earlier failed update, which had no snapshot, may have changed that data.",
].filter(Boolean);

function content(name, snapshot) {
  const parts = snapshot.apps.filter((app) => app !== name);
  const data = snapshot.filesOnly ? "files" : "database";
  if (snapshot.partial) return parts.length ? `the ${data} of ${parts.join(", ")}` : `its ${data}`;
  return [snapshot.apps.includes(name) && (snapshot.release ? `release ${snapshot.release}` : "its own directory"), ...parts].filter(Boolean).join(", ");
}

/** Names the version that a restore switches to, unless that is the current one. */
async function codeChange(name, { apps, release, partial }) {
  if (partial || !apps.includes(name)) return "";
  const { releases } = await request("GET", appPath(name, "releases"));
  if ((releases.find(({ current }) => current)?.name ?? "") === (release || "")) return "";
  return `Its code changes too, to ${release ? releaseText(releases.find((each) => each.name === release) ?? { name: release }) : "its own directory"}.`;
}

export const confirmRestore = (name, snapshot) => tryAction("Restoring", async () => void dialog({
  title: "Restore this snapshot?", ok: "Restore", tone: "danger",
  body: h("div", h("p", `${name} goes back to ${dateTime(snapshot.time)}, ${occasion(snapshot)}. ${REPLACING}`),
    [await codeChange(name, snapshot), ...cautions(snapshot)].filter(Boolean).map((caution) => h("p", caution))),
  submit: async () => void actions.restoreSnapshot(name, snapshot),
}), { app: name });

const confirmRemoval = (name, snapshot, reload) => dialog({
  title: "Remove this snapshot permanently?", ok: "Remove", tone: "danger",
  body: h("div", h("p", `It is from ${dateTime(snapshot.time)}, ${occasion(snapshot)}.`),
    (snapshot.kind === "replaced" || snapshot.hasLosses) && h("p", "It may have data that exists nowhere else."),
    snapshot.previous && h("p", "A rollback with data would restore this snapshot.")),
  submit: async () => {
    await request("DELETE", appPath(name, "copies", snapshot.name));
    toast("Snapshot removed");
    reload();
  },
});

export const takeSnapshot = (name) => actions.occupy(name, "Taking a snapshot", () => tryAction("Taking a snapshot", async ({ incomplete }) => {
  const { gaps } = await actions.postWithSteps(name, "Taking a snapshot", "copies");
  if (gaps.length) incomplete("Snapshot taken, but it is incomplete", gaps.map((gap) => `${gap.app}: ${gap.text}.`).join(" "));
  else toast("Snapshot taken", "ok", "It is kept until you remove it.");
  return !gaps.length;
}, { app: name }));

/** A snapshot's occasion, size, content and name, with its buttons. */
export function snapshotView(name, snapshot, reload) {
  const size = snapshot.inProgress ? "in progress" : bytes(snapshot.size) + (snapshot.gaps.length ? " (incomplete)" : "");
  const action = (verb, confirm) => button(verb, () => confirm(name, snapshot, reload), { class: "btn changes", "aria-label": `${verb} the snapshot ${snapshot.name}` });
  return h("div.snapshot",
    h("div.grow", `${dateTime(snapshot.time)}, ${occasion(snapshot)}`, h("small.reason", `${size} · ${content(name, snapshot)} · `, h("span", `ID ${snapshot.name}`))),
    h("div.actions", action("Restore", confirmRestore), action("Remove", confirmRemoval)));
}
