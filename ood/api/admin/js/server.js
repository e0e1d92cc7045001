// The top of the start page: the server's name, disks, memory, load and last backup.

import { List, attribute, h, icon, show, text } from "./dom.js";
import { ago, bytes, count } from "./format.js";
import { apps, cluster, link, polled, problems } from "./live.js";
import { button } from "./ui.js";

const MACHINE_MS = 5_000;
const BACKUPS_MS = 60_000;
const HIGH_SHARE = 0.9;

function tile() {
  const label = h("h2"), value = h("a"), detail = h("small"), bar = h("meter", { "aria-hidden": "true" });
  return {
    node: h("li.card.tile", label, h("p", value), bar, detail),
    update(figure) {
      text(label, figure.label);
      text(value, figure.value);
      attribute(value, "href", figure.href);
      attribute(value, "class", figure.tone);
      text(detail, figure.detail);
      show(bar, figure.share !== undefined);
      attribute(bar, "value", figure.share?.toFixed(3));
      attribute(bar, "class", figure.share >= HIGH_SHARE ? "warn" : null);
    },
  };
}

const room = (label, free, total) => ({
  label, share: 1 - free / total, value: `${Math.round(100 * (1 - free / total))} % used`, detail: `${bytes(free)} of ${bytes(total)} free`,
});

function machineFigures({ disks, memoryBytes, freeMemoryBytes, load, cores, cpuPercent }) {
  return [
    ...disks.filter((disk) => disk.totalBytes).map((disk) => room(disks.length > 1 ? `Disk ${disk.path}` : "Disk", disk.freeBytes, disk.totalBytes)),
    room("Memory", freeMemoryBytes, memoryBytes),
    { label: "Load", share: cpuPercent / 100, value: load[0].toFixed(2), detail: `${count(cores, "CPU")}, ${Math.round(cpuPercent)} % busy` },
  ];
}

function backupFigure({ state, good, running, sameMachine, gaps = [] }) {
  const detail = {
    off: "backups are turned off", none: "restic is not installed", failed: "the last backup, or its test, has failed", late: "the next one is overdue",
  }[state] ?? `${gaps.length ? "not complete; " : ""}${good ? "" : "to be "}kept on ${sameMachine ? "this server only" : "another server"}`;
  return {
    label: "Last backup", href: "#/backups", value: good ? ago(good) : "none", detail: running ? `${running} …` : detail,
    tone: ["failed", "late"].includes(state) ? "bad" : good && !gaps.length ? null : "warn",
  };
}

export function server() {
  const machine = polled(() => "/machine", MACHINE_MS);
  const backups = polled(() => "/backups", BACKUPS_MS);
  const name = h("h1", { tabindex: "-1" }, "Server");
  const well = h("span.badge.ok", { hidden: true }, h("span.pic", icon("online")), "No problems");
  // With many apps, the list of problems is out of sight.
  const trouble = button("", () => document.querySelector(".notice.trouble").scrollIntoView(), { class: "btn small danger", hidden: true });
  const list = h("ul.tiles"), tiles = new List(list, tile);
  return {
    nodes: [h("div.heading", name, well, trouble), list],
    ready: Promise.all([machine.ready, backups.ready]),
    draw() {
      const figures = machine.get(), backup = backups.get(link.actions);
      text(name, figures?.name ?? "Server");
      // These become problems only after a while.
      const doubtful = [...apps.values()].some(({ state }) => ["errored", "waiting-restart"].includes(state))
        || cluster.machines.some(({ answers }) => !answers);
      show(well, link.loaded && link.state === "open" && !problems.length && !doubtful);
      const open = problems.filter(({ silencedUntil }) => !silencedUntil).length;
      show(text(trouble, `See ${count(open, "problem")}`), open);
      tiles.update([...(figures ? machineFigures(figures) : []), ...(backup ? [backupFigure(backup)] : [])], ({ label }) => label);
    },
  };
}
