// The page that runs a command as an app, with live output. It is no terminal: there is no input.

import { appPath, request } from './api.js';
import { h, show } from './dom.js';
import { escapeControls, stripAnsi } from './format.js';
import { RunningCommand } from './running-command.js';
import { ariaDisable, button, errorText, field, textInput } from './ui.js';
import { needsPage, unsaved } from './unsaved.js';

/** Earlier output is dropped, so that the page stays quick. */
const OUTPUT_CHARACTERS_MAX = 200_000;

/**
 * Each app's last run. It outlasts the page, so that looking at the log doesn't stop it.
 * @typedef {{ line: string, output: string, outcome: string, tone: string,
 *   command?: RunningCommand, changed?: () => void }} Run
 * @type {Map<string, Run>}
 */
const runs = new Map();
/** @type {Map<string, string>} each app's command line, whether or not it has run */
const lines = new Map();

/**
 * Names the ID of an app's running command in the tab's storage, which outlasts a reload.
 * @param {string} app
 */
const storageKey = (app) => `command ${app}`;

/**
 * @param {string} app
 * @param {Run} run
 * @param {string} [started] the ID of a command to follow, instead of a new one
 */
async function execute(app, run, started) {
  try {
    const order = { arguments: ['sh', '-c', `exec 2>&1\n${run.line}`] };
    const id = started ?? (await request('POST', appPath(app, 'commands'), order)).id;
    sessionStorage.setItem(storageKey(app), id);
    run.command = new RunningCommand(app, id);
    run.changed?.();
    const following = run.command.follow((text) => {
      run.output += text;
      if (run.output.length > OUTPUT_CHARACTERS_MAX)
        run.output = `… (earlier output is left out)\n${run.output.slice(-OUTPUT_CHARACTERS_MAX)}`;
      run.changed?.();
    });
    const input = started ? undefined : run.command.send(new Blob());
    const [{ status, error, hint }] = await Promise.all([following, input]);
    sessionStorage.removeItem(storageKey(app));
    run.outcome = error ? errorText({ message: error, hint }) : `Exit status ${status}`;
    run.tone = error || status ? 'bad' : 'ok';
  } catch (/** @type {any} */ problem) {
    const isGone = started && problem.status === 404;
    if (isGone) sessionStorage.removeItem(storageKey(app));
    const outcome = isGone ? 'The last command has ended; History says how.' : errorText(problem);
    Object.assign(run, { outcome, tone: isGone ? '' : 'bad' });
  }
  run.changed?.();
}

/** @param {string} output */
const printable = (output) =>
  stripAnsi(output)
    .split(/\r*\n/)
    .map((/** @type {string} */ line) =>
      escapeControls(line.slice(line.lastIndexOf('\r') + 1).replaceAll('\t', '    '))
    )
    .join('\n');

/**
 * @param {HTMLElement} root
 * @param {string} app
 */
export function commandTab(root, app) {
  const line = field(
    'command',
    'Command',
    textInput('npm run seed'),
    "A shell runs it in the app's directory, with its user, variables and sandbox. It gets no input, and stops 30 seconds after you close this browser tab."
  );
  const start = h('button.btn.primary', 'Run');
  const stop = button('Stop', () => runs.get(app)?.command?.stop());
  const status = h('span.lines', { role: 'status' });
  const output = h('pre.log.output', { tabindex: '0', role: 'log', 'aria-label': 'Output' });
  const isRunning = () => runs.get(app)?.outcome === '';

  function update() {
    const run = runs.get(app);
    const isAtEnd = output.scrollHeight - output.scrollTop - output.clientHeight < 8;
    ariaDisable(start, isRunning());
    show(stop, isRunning() && run?.command);
    status.textContent = isRunning() ? 'Running …' : (run?.outcome ?? '');
    status.className = `lines ${run?.tone ?? ''}`;
    show(output, run?.output).textContent = printable(run?.output ?? '');
    if (isAtEnd) output.scrollTop = output.scrollHeight;
  }

  /** @param {Event} event */
  function onsubmit(event) {
    event.preventDefault();
    if (isRunning() || !line.control.value.trim()) return;
    const run = { line: line.control.value, output: '', outcome: '', tone: '', changed: update };
    runs.set(app, run);
    update();
    needsPage(execute(app, run));
  }

  const started = sessionStorage.getItem(storageKey(app));
  if (started && !runs.has(app)) {
    const run = { line: '', output: '… (continued after a reload)\n', outcome: '', tone: '' };
    runs.set(app, run);
    needsPage(execute(app, run, started));
  }
  const earlier = runs.get(app);
  if (earlier) earlier.changed = update;
  line.control.value = lines.get(app) ?? '';
  line.control.addEventListener('input', () => lines.set(app, line.control.value));
  unsaved.set(`command ${app}`, () => lines.get(app) && lines.get(app) !== runs.get(app)?.line);
  update();
  root.append(
    h('div.heading', h('h2', 'Run a command')),
    h('form.card.stack', { onsubmit }, line.node, h('div.actions', start, stop, status)),
    output
  );
}
