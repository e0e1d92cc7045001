// Line charts of time series. A series is a function from a sample's age (0 is the newest) to its value.

import { List, attribute, h, svg, text } from "./dom.js";

const WIDTH = 300;
const HEIGHT = 80;
/** The share of a narrow chart's width that a mark's tag takes. */
const TAG_SHARE = 0.2;

/** Return the SVG path of a series, with gaps where values are NaN. */
function path(at, samples, width, height, top) {
  let line = "";
  let pen = "M";
  const step = width / (samples - 1);
  for (let age = samples - 1; age >= 0; age -= 1) {
    const value = at(age);
    if (Number.isNaN(value)) {
      pen = "M";
      continue;
    }
    const y = height - 1 - (value / top) * (height - 3);
    line += `${pen}${((samples - 1 - age) * step).toFixed(1)} ${y.toFixed(1)}${pen === "M" ? "h0" : ""}`; // a lone value is a dot
    pen = "L";
  }
  return line;
}

function maximum(at, samples) {
  let found = 0;
  for (let age = 0; age < samples; age += 1) {
    const value = at(age);
    if (value > found) found = value;
  }
  return found;
}

/** Round the top of the scale up, so that it doesn't change with every sample. */
function roundUp(value, minimum, unit) {
  if (value <= minimum) return minimum;
  const power = unit * 10 ** Math.floor(Math.log10(value / unit));
  return [1, 1.5, 2, 3, 4, 5, 7.5, 10].map((step) => step * power).find((step) => step >= value);
}

/** Return a vertical line for each of a range's `marks`, `{ time, label, tag }`, that lies within it. */
function markLines({ marks = [], samples, time: timeAt }) {
  const [begin, end] = [timeAt(samples - 1), timeAt(0)];
  return marks.filter(({ time }) => time >= begin).map((mark) => {
    const share = Math.min((mark.time - begin) / (end - begin), 1);
    return { ...mark, share, d: `M${(share * (WIDTH - 1)).toFixed(1)} 0V${HEIGHT}` };
  });
}

/** Return the marks, newest first, that have room for their tag on their left. */
function withRoom(marks) {
  const kept = [];
  for (const mark of marks) if (mark.share > TAG_SHARE && (kept.at(-1)?.share ?? Infinity) - mark.share > TAG_SHARE) kept.push(mark);
  return kept;
}

function markTag() {
  const node = h("code.mark-tag");
  return { node, update: ({ tag, share }) => { text(node, tag).style.right = `${((1 - share) * 100).toFixed(1)}%`; } };
}

function markLine() {
  const title = svg("title"), lines = ["mark", "mark target"].map((name) => svg("path", { class: name }));
  return {
    node: svg("g", {}, title, lines),
    update({ label, d }) {
      text(title, label);
      for (const line of lines) attribute(line, "d", d);
    },
  };
}

/**
 * A chart with one or more lines, each `[label, class]`.
 * The pointer and arrow keys read values off it; a click or Enter calls `onSelect` with that time.
 */
export function chart(title, lines, format, minimum, unit = 1, onSelect = () => {}) {
  const values = lines.map(([label, kind]) => ({
    label, kind, line: svg("path", { class: `line ${kind}` }), readout: h("b"),
  }));
  const area = svg("path", { class: `area ${lines[0][1]}` });
  const rule = svg("path", { class: "rule", visibility: "hidden" });
  const marks = new List(svg("g"), markLine);
  const tags = new List(h("div"), markTag);
  const plot = svg("svg", {
    viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", tabindex: "0",
  }, svg("path", { class: "grid", d: `M0 .5H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}M0 ${HEIGHT - 0.5}H${WIDTH}` }), area,
  values.map(({ line }) => line), rule, marks.parent);
  const top = h("span.top-value");
  const oldest = h("span");
  const age = h("span", "now");
  const node = h("section.card.chart", {},
    h("div.legend", h("h3", title),
      h("p", values.map(({ label, kind, readout }) => h("span", { class: kind }, label && `${label} `, readout)))),
    h("div.plot", plot, top, tags.parent),
    h("div.axis", { "aria-hidden": "true" }, oldest, age));
  let span = null;
  let cursor = null;
  let series = [];
  const moveCursor = (at) => {
    cursor = at === null ? null : Math.min(Math.max(Math.round(at), 0), span.samples - 1);
    drawCursor();
  };
  plot.addEventListener("pointermove", (event) => {
    const box = plot.getBoundingClientRect();
    moveCursor((1 - (event.clientX - box.left) / box.width) * (span.samples - 1));
  });
  for (const kind of ["pointerleave", "blur"]) plot.addEventListener(kind, () => moveCursor(null));
  plot.addEventListener("click", () => onSelect(span.time(cursor ?? 0)));
  plot.addEventListener("keydown", (event) => {
    if (event.key === "Enter") onSelect(span.time(cursor ?? 0));
    const steps = { ArrowLeft: 5, ArrowRight: -5 }[event.key];
    if (!steps) return;
    event.preventDefault();
    moveCursor((cursor ?? 0) + steps);
  });
  function drawCursor() {
    values.forEach(({ readout }, index) => text(readout, format(series[index]?.(cursor ?? 0) ?? NaN)));
    const when = cursor ? span.ago(cursor) : span.to ?? "now";
    text(age, when);
    const x = ((span.samples - 1 - (cursor ?? 0)) / (span.samples - 1)) * WIDTH;
    attribute(rule, "d", `M${x.toFixed(1)} 0V${HEIGHT}`);
    attribute(rule, "visibility", cursor === null ? "hidden" : "visible");
    const summary = values.map(({ label, readout }) => `${label} ${readout.textContent}`.trim()).join(", ");
    attribute(plot, "aria-label", `${title}, ${when}: ${summary}; `
      + `at most ${format(highest)} in ${span.description}`);
  }
  let highest = 0;
  return {
    node,
    update(range, ...data) {
      span = range;
      series = data;
      text(oldest, span.from);
      const marked = markLines(span);
      marks.update(marked, ({ time }) => time);
      tags.update(withRoom(marked), ({ time }) => time);
      highest = Math.max(...data.map((at) => maximum(at, span.samples)));
      const scale = roundUp(highest, minimum, unit);
      text(top, format(scale));
      values.forEach(({ line }, index) => attribute(line, "d", path(data[index], span.samples, WIDTH, HEIGHT, scale)));
      const first = values[0].line.getAttribute("d");
      const from = first.match(/^M([\d.]+)/)?.[1];
      const unbroken = first.lastIndexOf("M") === 0;
      attribute(area, "d", unbroken ? `${first}V${HEIGHT}H${from}Z` : "");
      drawCursor();
    },
  };
}
