// The Log tab: follows an app's log, and has ood search its files.

import { appPath, request, streamJson } from "./api.js";
import { h, saveFile, show, text } from "./dom.js";
import { beginAction, showLoadError, tryAction } from "./failures.js";
import { clock, count, dateTime, escapeRegExp, onMachine, stripAnsi } from "./format.js";
import { apps, link, live } from "./live.js";
import { remedyView } from "./remedies.js";
import { button, newId, searchInput, toast } from "./ui.js";

const LINES_KEPT = 2000;
const LINES_SHOWN = 600;
const PAGE_LINES = 500;
const DOWNLOAD_LINES = 10_000;
const AROUND_LINES = 50;
const RETRY_MS = 2000;
const DEBOUNCE_MS = 400;
/** A link to a given time also shows this much of the log after it. */
const AFTER_MS = 2000;

const local = (time) => new Date(time - new Date(time).getTimezoneOffset() * 60_000).toISOString().slice(0, 19);
// Access log lines have a worker number only when they arrive live.
const keyOf = (line) => `${line.time} ${line.machine} ${line.stream === "access" || line.instance} ${line.text}`;

/** Return a predicate for lines that aren't in `lines`, counting duplicates. */
function notIn(lines) {
  const left = new Map();
  for (const key of lines.map(keyOf)) left.set(key, (left.get(key) ?? 0) + 1);
  return (line) => {
    const key = keyOf(line), times = left.get(key) ?? 0;
    left.set(key, times - 1);
    return times <= 0;
  };
}

async function searchLog(name, params, signal) {
  const query = new URLSearchParams(Object.entries(params).filter(([, value]) => value !== "" && value !== undefined));
  return (await request("GET", `${appPath(name, "log/search")}?${query}`, undefined, signal)).lines;
}

function lineNode(line) {
  const source = line.instance < 0 ? "ood" : line.instance;
  return h("div", { class: `l ${line.stream}` }, h("time", { datetime: line.time }, clock(line.time)),
    h("span.who", { title: line.stream }, line.machine && `${line.machine} `, source), h("span.what", stripAnsi(line.text)));
}

/** Return the lines around `line`, of all workers, and its index among them; -1 if the files don't have it. */
async function linesAround(name, line) {
  const stream = line.stream === "access" ? "access" : "";
  // Many lines can share a timestamp, so read from the first of them on.
  const from = (lines) => searchLog(name, { stream, lines, since: line.time, first: true });
  const indexIn = (lines) => lines.findIndex((other) => keyOf(other) === keyOf(line));
  let [earlier, later] = await Promise.all([
    searchLog(name, { stream, lines: AROUND_LINES, until: new Date(Date.parse(line.time) - 1).toISOString() }), from(PAGE_LINES)]);
  if (later.length === PAGE_LINES && indexIn(later.slice(0, -AROUND_LINES)) < 0) later = await from(DOWNLOAD_LINES);
  const at = indexIn(later);
  const before = [...earlier, ...later.slice(0, Math.max(at, 0))].slice(-AROUND_LINES);
  return [[...before, ...later.slice(Math.max(at, 0)).slice(0, AROUND_LINES + 1)], at < 0 ? -1 : before.length];
}

/** Show a line in its context, over the results of the search. */
async function showAround(name, line) {
  const id = newId("around");
  const status = h("p.doc", { role: "status" }, "Searching …");
  const box = h("div.log", { role: "log", tabindex: "0", "aria-labelledby": id, "aria-live": "off" });
  const node = h("dialog.wide", { "aria-labelledby": id, onclose: () => node.remove() }, h("div.stack",
    h("div.heading", h("h2", { id }, `The log around ${dateTime(line.time)}`), button("Close", () => node.close(), { class: "btn more" })), status, box));
  document.body.append(node);
  node.showModal();
  try {
    const [lines, at] = await linesAround(name, line);
    box.append(...lines.map(lineNode));
    text(status, at < 0 ? "The line itself could not be found in the log's files." : `${count(at, "line")} before it and ${lines.length - at - 1} after it, without the filters.`);
    box.children[at]?.setAttribute("aria-current", "true");
    box.children[at]?.scrollIntoView({ block: "center" });
  } catch (problem) {
    text(status, problem.message).className = "error";
  }
}

/** If `moment` is given, show the log up to that time instead of following it. */
export function logTab(root, name, moment = "") {
  const find = searchInput("Search the log");
  const stream = h("select", { "aria-label": "Stream" },
    [["", "All output"], ["out", "stdout"], ["err", "stderr"], ["ood", "ood's messages"], ["access", "Access log"]]
      .map(([value, label]) => h("option", { value }, label)));
  const worker = h("select", { "aria-label": "Worker" }, h("option", { value: "" }, "All workers"));
  const time = (label) => h("input", { type: "datetime-local", step: "1", "aria-label": label });
  const from = time("From"), until = time("Until");
  if (Date.parse(moment)) until.value = local(Date.parse(moment) + AFTER_MS);
  const wrap = h("input", { type: "checkbox", id: "log-wrap" });
  wrap.checked = true;
  const pause = button("Pause", () => setPaused(!paused), { "aria-pressed": "false" });
  const now = button("Go to now", () => {
    until.value = from.value = "";
    read();
  });
  const older = button("Older lines", () => more(), { class: "btn small" });
  const save = button("Download", () => download());
  const status = h("p.summary", { role: "status" });
  const box = h("div.log", { role: "log", tabindex: "0", "aria-label": `Log of ${name}`, "aria-live": "off" });
  const extra = h("div.extra", stream, worker, h("label.inline", "From", from), h("label.inline", "until", until), save,
    h("label.inline", { for: "log-wrap" }, wrap, "Wrap lines"));
  const unfold = button("Filters", () => unfold.setAttribute("aria-expanded", String(extra.classList.toggle("open"))), { class: "btn unfold", "aria-expanded": "false" });
  const off = h("div.card.notice", { hidden: true }, remedyView({
    text: "The access log is off. To log requests from now on", command: `ood config -a ${name} -s accessLog combined`,
    actions: [{ kind: "configure", app: name, settings: [{ key: "accessLog", value: "combined" }] }],
  }));
  const drawOff = () => show(off, isAccess() && apps.get(name)?.hasAccessLog === false);
  root.append(h("div.toolbar", find, pause, now, unfold, extra), h("div.found", status, older), off, box);

  let kept = [];
  let waiting = [];
  let paused = false;
  let followEnd = true;
  let frame = 0;
  let reader = null;
  let missed = 0;
  let timer = 0;
  const workers = new Map();

  let limit = LINES_SHOWN;
  let typing = 0;

  const workerOf = (line) => `${line.instance}${onMachine(line)}`;
  const isoTime = (input) => (input.value ? new Date(input.value).toISOString() : "");
  const matches = (line) => (!worker.value || workerOf(line) === worker.value)
    && (!stream.value || stream.value === line.stream)
    && line.time >= isoTime(from) && (!until.value || line.time <= isoTime(until))
    && (!find.value || line.text.toLowerCase().includes(find.value.toLowerCase()));

  /** Search the whole log for the last lines that match the filters. */
  async function search(amount, before = isoTime(until)) {
    const params = { lines: amount, since: isoTime(from), until: before, stream: stream.value,
      worker: worker.value && workers.get(worker.value), grep: escapeRegExp(find.value), ignoreCase: find.value && "true" };
    return (await searchLog(name, params, reader?.signal)).filter(matches);
  }

  const isFiltered = () => Boolean(find.value || worker.value || stream.value || from.value || until.value);

  function renderLine(line) {
    const node = lineNode(line);
    if (isFiltered()) node.append(button("Context", () => showAround(name, line), { class: "btn quiet small", title: "Show the lines around this one" }));
    return node;
  }

  /** Load older lines, keeping the scroll position. */
  async function more() {
    older.disabled = true;
    try {
      // Many lines can share a timestamp: the access log only has whole seconds.
      const first = kept[0]?.time;
      const same = kept.filter((line) => line.time === first);
      const found = await search(Math.min(PAGE_LINES + same.length, DOWNLOAD_LINES), first);
      const before = found.filter(notIn(same));
      if (!before.length) toast("There are no older lines");
      followEnd = false;
      limit = kept.length + before.length;
      kept = [...before, ...kept];
      const { scrollHeight, scrollTop } = box;
      redrawAll();
      box.scrollTop = scrollTop + box.scrollHeight - scrollHeight;
    } catch (problem) {
      beginAction("Loading older lines").failed(problem);
    }
    older.disabled = false;
  }

  async function download() {
    save.disabled = true;
    await tryAction("Download", async () => {
      const found = await search(DOWNLOAD_LINES);
      const written = found.map((line) => (isAccess() ? `${line.text}\n`
        : `${line.time} ${[line.machine, line.instance].filter((item) => item !== undefined).join(" ")} ${line.stream} ${stripAnsi(line.text)}\n`));
      saveFile(`${name}.log`, written, "text/plain");
      if (found.length === DOWNLOAD_LINES) toast(`These are the last ${DOWNLOAD_LINES} lines; choose a time range for earlier ones`);
    });
    save.disabled = false;
  }

  function scrollToEnd() {
    if (followEnd) box.scrollTop = box.scrollHeight;
  }

  function updateStatus() {
    const fit = kept.filter(matches).length;
    const some = fit === kept.length ? count(fit, "line") : `${fit} of ${count(kept.length, "line")}`;
    const more = fit > limit ? `, the last ${limit} are shown` : until.value ? `, until ${dateTime(until.value)}` : "";
    show(pause, !until.value);
    show(now, until.value);
    show(worker, !isAccess());
    drawOff();
    text(status, paused ? `${some}; paused, ${missed} newer` : some + more);
  }

  function redrawAll() {
    box.replaceChildren(...kept.filter(matches).slice(-limit).map(renderLine));
    scrollToEnd();
    updateStatus();
  }

  function flush() {
    frame = 0;
    if (paused) return void updateStatus();
    const fresh = waiting;
    waiting = [];
    kept = kept.concat(fresh).slice(-Math.max(LINES_KEPT, limit));
    for (const line of fresh) {
      if (line.instance < 0 || workers.has(workerOf(line))) continue;
      workers.set(workerOf(line), line.instance);
      const options = [...workers].sort(([, a], [, b]) => a - b).map(([value]) => h("option", { value }, `Worker ${value}`));
      const chosen = worker.value;
      worker.replaceChildren(worker.firstChild, ...options);
      worker.value = chosen;
    }
    box.append(...fresh.slice(-limit).filter(matches).map(renderLine));
    while (box.childElementCount > limit) box.firstElementChild.remove();
    scrollToEnd();
    updateStatus();
  }

  function setPaused(value) {
    paused = value;
    pause.setAttribute("aria-pressed", String(paused));
    text(pause, paused ? "Resume" : "Pause");
    missed = 0;
    flush();
    onLinkChange();
  }

  /** Queue lines for the next frame. A hidden tab gets no frames, so the queue is bounded. */
  function enqueue(values) {
    waiting.push(...values);
    if (paused) missed += values.length;
    if (waiting.length > 2 * LINES_KEPT) waiting = waiting.slice(-LINES_KEPT);
    frame ||= requestAnimationFrame(flush);
  }

  const isAccess = () => stream.value === "access";

  async function read() {
    reader?.abort();
    const controller = reader = new AbortController();
    let isNew = null;
    limit = LINES_SHOWN;
    try {
      if (isFiltered()) {
        text(status, "Searching …");
        const found = await search(PAGE_LINES);
        if (reader !== controller) return;
        isNew = notIn(found);
        // Hold back lines that were written since the pause.
        const last = paused ? kept.at(-1)?.time ?? "" : "9";
        kept = found.filter((line) => line.time <= last);
        waiting = [];
        missed = 0;
        enqueue(found.slice(kept.length));
      } else {
        kept = [];
        waiting = [];
      }
      redrawAll();
      if (until.value) return;
      await streamJson("GET", `${appPath(name, "log")}?lines=${PAGE_LINES}&follow=true${isAccess() ? "&stream=access" : ""}`, undefined, controller.signal,
        (values) => enqueue(isNew ? values.filter((line) => matches(line) && isNew(line)) : values));
    } catch (problem) {
      if (controller.signal.aborted || problem.name === "AbortError") return;
      if (problem.status) showLoadError(problem);
    }
    if (reader !== controller) return;
    if (link.state === "open" && !paused) timer = setTimeout(() => reader === controller && read(), RETRY_MS);
    else reader = null;
  }

  box.addEventListener("scroll", () => {
    followEnd = box.scrollHeight - box.scrollTop - box.clientHeight < 30;
  });
  // Filter the loaded lines at once, and search the rest when typing stops.
  stream.addEventListener("input", () => isAccess() && (worker.value = ""));
  for (const control of [find, worker, stream, from, until]) control.addEventListener("input", () => {
    redrawAll();
    clearTimeout(typing);
    typing = setTimeout(read, DEBOUNCE_MS);
  });
  new ResizeObserver(scrollToEnd).observe(box);
  wrap.addEventListener("change", () => box.classList.toggle("nowrap", !wrap.checked));
  // Follow the connection's state. A paused log keeps its lines regardless.
  function onLinkChange() {
    if (link.state === "open" && !reader && !paused && !until.value) read();
    if (!["away", "resting"].includes(link.state)) return;
    reader?.abort();
    reader = null;
  }
  live.addEventListener("link", onLinkChange);
  read();
  return {
    draw: drawOff,
    close() {
      live.removeEventListener("link", onLinkChange);
      clearTimeout(timer);
      clearTimeout(typing);
      cancelAnimationFrame(frame);
      reader?.abort();
    },
  };
}
