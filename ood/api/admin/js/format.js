// Formatting of numbers, times and text.

const MISSING = "–";

/** Escape `text` for a regular expression, in JavaScript or Python. */
export const escapeRegExp = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

export const appLink = (name, tab = "") => `#/apps/${encodeURIComponent(name)}${tab && `/${tab}`}`;

const WHOLE = new Intl.NumberFormat("en-US");

/** Format a count in full. */
export const whole = (value) => WHOLE.format(value);

export function number(value) {
  if (value === null || value === undefined || Number.isNaN(value)) return MISSING;
  if (value >= 10000) return `${(value / 1000).toFixed(value >= 100000 ? 0 : 1)}k`;
  return value === 0 ? "0" : value < 10 ? value.toFixed(value < 0.1 ? 2 : 1) : String(Math.round(value));
}

export function percent(value) {
  return Number.isNaN(value) ? MISSING : `${value < 10 && value > 0 ? value.toFixed(1) : Math.round(value)} %`;
}

export function ms(value) {
  if (value === null || value === undefined || Number.isNaN(value)) return MISSING;
  if (value >= 1000) return `${(value / 1000).toFixed(1)} s`;
  return `${value < 10 ? value.toFixed(1) : Math.round(value)} ms`;
}

export function bytes(value) {
  if (!value) return Number.isNaN(value) || value === undefined ? MISSING : "0";
  const units = ["B", "KB", "MB", "GB", "TB"];
  const index = Math.min(Math.floor(Math.log2(value) / 10), 4);
  const scaled = value / 2 ** (10 * index);
  return `${scaled < 10 && index > 0 ? scaled.toFixed(1) : Math.round(scaled)} ${units[index]}`;
}

export function duration(value) {
  const seconds = Math.max(Math.floor(value / 1000), 0);
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
  const hours = Math.floor(seconds / 3600);
  if (hours < 48) return `${hours} h ${Math.floor((seconds % 3600) / 60)} min`;
  return `${Math.floor(hours / 24)} d ${hours % 24} h`;
}

const CLOCK = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const DAY = new Intl.DateTimeFormat("en-CA", { dateStyle: "short" });

/** Format a time, with the date unless it is today. */
export function dateTime(text) {
  const date = new Date(text);
  const day = DAY.format(date);
  return day === DAY.format(new Date()) ? CLOCK.format(date) : `${day} ${CLOCK.format(date)}`;
}

const RELATIVE = new Intl.RelativeTimeFormat("en");

/** Format a past time as "5 minutes ago". */
export function ago(text) {
  const minutes = (Date.now() - new Date(text)) / 60000;
  if (minutes < 1) return "just now";
  const [unit, size] = minutes < 120 ? ["minute", 1] : minutes < 2880 ? ["hour", 60] : ["day", 1440];
  return RELATIVE.format(-Math.floor(minutes / size), unit);
}

export function clock(text) {
  return CLOCK.format(new Date(text));
}

export function day(text) {
  return text ? DAY.format(new Date(text)) : MISSING;
}

/** Return " on MACHINE" for a worker, crash or event in a cluster. */
export const onMachine = ({ machine }) => (machine ? ` on ${machine}` : "");

export function count(amount, noun, plural = `${noun}s`) {
  return `${whole(amount)} ${amount === 1 ? noun : plural}`;
}

export const runTime = ({ durationMs }) => (durationMs < 10000 ? ms(durationMs) : duration(durationMs));
export const lastRun = (run) => (run ? `${run.outcome}, ${dateTime(run.started)}, ${runTime(run)}` : "");

export const commitId = ({ name }) => name.slice(0, 7);

/** Describe a long task, as in "copying files: 1.2 GB of 4.3 GB, 12,000 files, 2 min 10 s left". */
export function taskText(task) {
  const figures = [
    task.totalBytes ? `${bytes(task.bytes)} of ${bytes(task.totalBytes)}` : task.bytes && bytes(task.bytes),
    task.totalFiles ? `${whole(task.files)} of ${count(task.totalFiles, "file")}` : task.files && count(task.files, "file"),
    task.leftMs && `${duration(Math.max(task.leftMs, 1000))} left`,
  ].filter(Boolean).join(", ");
  return figures ? `${task.task}: ${figures}` : task.task;
}

export function stepText({ step, line }, tasks) {
  const own = !tasks.some(({ task }) => task === step) && (line ? `${step}: ${line}` : step);
  return [own, ...tasks.map(taskText)].filter(Boolean).join("; ");
}

// CSI sequences (colours, cursor movement) and OSC sequences (titles, links).
const ESCAPES = /\u001b(?:\[[0-9;:?]*[A-Za-z]|\][^\u0007\u001b]*(?:\u0007|\u001b\\))/g;

export function stripAnsi(text) {
  return text.replace(ESCAPES, "");
}

/** Format a duration or size as the command line does: in the largest unit that divides it. */
export function shortest(value, units) {
  const found = units.find(([, size]) => value && value % size === 0);
  return found ? `${value / found[1]}${found[0]}` : String(value);
}

export const DURATIONS = [["d", 86400000], ["h", 3600000], ["m", 60000], ["s", 1000], ["ms", 1]];
export const SIZES = [["G", 2 ** 30], ["M", 2 ** 20], ["K", 2 ** 10]];

/** A database's label, without Redis's meaningless database numbers. */
export const databaseName = ({ database, title }) => (/^\d+$/.test(database) ? title : `${database} in ${title}`);

export const ENGINES = [["postgres", "PostgreSQL"], ["mariadb", "MariaDB"], ["mongodb", "MongoDB"], ["redis", "Redis"]];

/** Escape the characters with which an app's text could hide or reorder what surrounds it. */
export const escapeControls = (value) =>
  stripAnsi(value).replace(/[\p{Cc}\p{Bidi_Control}]/gu, (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`);
