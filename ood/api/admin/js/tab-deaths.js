// The crashes on the Diagnostics tab, with the same information as `ood why`.

import { appPath, request } from "./api.js";
import { List, h, show, text } from "./dom.js";
import { showLoadError } from "./failures.js";
import { bytes, dateTime, duration, onMachine, stripAnsi } from "./format.js";
import { reloadOn } from "./live.js";
import { logLink } from "./overview.js";
import { adviceView } from "./remedies.js";
import { forRole } from "./role-text.js";
import { empty } from "./ui.js";

/** Slower memory growth per minute is too small to explain a crash. */
const GROWTH_SHOWN_BYTES = 1 << 20;

const growth = (value) => Math.abs(value) >= GROWTH_SHOWN_BYTES
  && `${value > 0 ? "growing" : "shrinking"} by ${bytes(Math.abs(value))} a minute`;

function block(title, lines) {
  return lines.length > 0 && [h("h3", title), h("pre.log.output", { tabindex: "0", role: "group", "aria-label": title }, stripAnsi(lines.join("\n")))];
}

const death = (name) => (item) => {
  const facts = [`ran ${duration(item.uptimeMs)}`, item.memoryBytes && `${bytes(item.memoryBytes)} of memory`,
    growth(item.memoryGrowth), item.pid && `PID ${item.pid}`, item.release && `release ${item.release}`];
  const requests = item.requests.map(({ method, path, ageMs }) => `${method} ${path}${ageMs === null ? "" : `, for ${duration(ageMs)}`}`);
  return {
    node: h("details.card.death", { open: item.newest },
      h("summary", h("time", { datetime: item.time }, dateTime(item.time)), h("b", `${item.task || `Worker ${item.instance}`}${onMachine(item)}: ${item.reason}`),
        item.error && h("code.bad", item.error)),
      item.explanation && h("p", forRole(item.explanation)),
      item.advice && h("div.advice", adviceView({ remedies: item.remedies, hint: item.advice })),
      h("p", h("a", { href: logLink(name, item.time) }, "Log at that time")),
      h("p.doc", facts.filter(Boolean).join(" · ")),
      block("Requests in progress", requests), block("Stack trace", [...item.stack]), block("Last output", [...item.log])),
  };
};

export async function crashList(root, name, hasErrorGroups) {
  const pattern = h("p.card.notice", { hidden: true });
  const list = h("div.stack");
  const none = show(empty("No worker has crashed."), false);
  const resizeList = h("ul");
  const resizeCard = h("details.card", { hidden: true }, h("summary", "Scaling history"), resizeList);
  const refusalList = h("ul");
  const refusalCard = h("section.card", { hidden: true }, h("h3", "Blocked by the sandbox"), refusalList);
  const faultList = h("ul");
  const faultCard = h("section.card", { hidden: true }, h("h3", "Why the app may fail"), faultList);
  root.append(h("h2", "Crashes"), pattern, faultCard, refusalCard, list, none, resizeCard);
  const rows = new List(list, death(name));
  let timer = 0;
  async function load() {
    try {
      const { deaths, pattern: description, resizings = [], refusals = [], needs = [], symptoms: all = [], lastErrors = [] } = await request("GET", appPath(name, "deaths"));
      const symptoms = await hasErrorGroups() ? all.filter((item) => !lastErrors.includes(item)) : all;
      resizeList.replaceChildren(...resizings.map((item) => h("li", h("time", { datetime: item.time }, dateTime(item.time)),
        ` ${item.workers ? `${item.before} → ${item.workers}` : "asleep"}${onMachine(item)}, ${item.reason}`)));
      refusalList.replaceChildren(...refusals.map((item) => h("li", h("time", { datetime: item.time }, dateTime(item.time)),
        `${onMachine(item)} ${item.explanation}; ${forRole(item.advice)}`)));
      faultList.replaceChildren(...[...needs, ...symptoms].map((item) => h("li", forRole(item))));
      show(faultCard, needs.length + symptoms.length);
      show(refusalCard, refusals.length);
      show(resizeCard, resizings.length);
      show(pattern, description);
      text(pattern, description);
      if (deaths.length) deaths[0].newest = true;
      rows.update(deaths, (item) => `${item.time} ${item.machine} ${item.instance} ${item.log.length}`);
      show(list, deaths.length);
      show(none, !deaths.length);
    } catch (problem) {
      showLoadError(problem);
    }
  }
  // The report is complete only a moment after the event.
  const unsubscribe = reloadOn("death", name, () => {
    clearTimeout(timer);
    timer = setTimeout(load, 700);
  });
  await load();
  return {
    close() {
      clearTimeout(timer);
      unsubscribe();
    },
  };
}
