// The table of deployments and rollbacks: one line for each, which opens to show the rest.

import { rights } from './api.js';
import { showOutput } from './builds.js';
import { deployDialog } from './deploy-dialog.js';
import { attribute, h, icon, rendered, show, text } from './dom.js';
import { tryAction } from './failures.js';
import { ago } from './format.js';
import { redraw } from './live.js';
import { rollBack } from './rollback-dialog.js';
import { snapshotView } from './snapshots.js';
import { badge, button, customCell, factRows, grid } from './ui.js';
import { verdictView } from './verdict.js';

/** @typedef {import('./deployment-text.js').Line} Line */

/** @param {(line: Line) => boolean} toggle returns whether the line is open now */
const titleCell = (toggle) =>
  customCell((/** @type {Line} */ first) => {
    const [kind, title, current] = [h('span.kind'), h('span'), h('span.current', 'Current')];
    const opener = h(
      'button',
      { type: 'button', 'aria-expanded': 'false' },
      h('span.title', first.rollback ? icon('restart') : null, kind, title),
      current
    );
    opener.addEventListener('click', () => attribute(opener, 'aria-expanded', `${toggle(first)}`));
    const update = (/** @type {Line} */ line) => {
      text(kind, line.kind ? `${line.kind} ` : '');
      text(title, line.title);
      show(current, line.isCurrent);
    };
    return [[opener], update];
  });

const stateCell = customCell(() => {
  const { node, set } = badge('stopped');
  return [[node], (/** @type {Line} */ { state }) => set(state[0], state[1])];
});

/**
 * A cell that is drawn again whenever its part of the line changes.
 * @type {(part: (line: Line) => unknown, render: (part: any) => unknown) => object}
 */
const redrawnCell = (part, render) =>
  customCell(() => {
    const { node, update } = rendered(render);
    return [[node], (/** @type {Line} */ line) => update(part(line))];
  });

/** @type {(name: string, line: Line, reload: () => void) => HTMLElement} */
function detailsView(name, { facts, reason, state, build, snapshot }, reload) {
  const showLog = () => tryAction('Loading the output', () => showOutput(name, build));
  const hasOutput = rights.mayDevelop && build && build.state !== 'running';
  const rows = factRows({
    Result: reason && h(state[1] === 'failed' ? 'p.error' : 'p', reason),
    ...facts,
    Verdict: verdictView(build?.verdict),
    Snapshot: snapshot && snapshotView(name, snapshot, reload),
    Build: hasOutput && button('Show output', showLog),
  });
  return h('dl.facts', rows);
}

/** @type {(name: string, action: { release?: string, label?: string, question?: any }) => unknown} */
function mainButton(name, { release, label, question }) {
  const answer = () => tryAction('Deployment', () => deployDialog(name, question));
  if (question) return button('Answer', answer, { class: 'btn changes' });
  const attributes = { class: 'btn develop', 'aria-label': `Roll back to ${label}` };
  return button('Roll back', () => rollBack(name, release), attributes);
}

/** @param {Line} line */
function mainAction({ build, release, commit, title }) {
  if (build?.state === 'question') return { question: build };
  return (
    release &&
    !release.current && { release: release.name, label: commit ? `${commit} ${title}` : title }
  );
}

/**
 * @param {string} name
 * @param {() => void} reload
 */
export function deploymentTable(name, reload) {
  const open = new Set();
  function toggle(/** @type {Line} */ { key }) {
    if (!open.delete(key)) open.add(key);
    redraw();
    return open.has(key);
  }
  /** @type {[string, string, ((line: Line) => string) | object][]} */
  const columns = [
    ['Deployment', 'what', titleCell(toggle)],
    ['Status', 'state', stateCell],
    ['Duration', 'took', (line) => line.took],
    ['Commit', 'commit', (line) => line.commit ?? ''],
    ['By', 'by', (line) => line.author],
    ['Started', 'when', (line) => ago(line.time)],
    ['', 'main', redrawnCell(mainAction, (action) => mainButton(name, action))],
    [
      'Details',
      'rest',
      redrawnCell(
        (line) => open.has(line.key) && line,
        (line) => detailsView(name, line, reload)
      ),
    ],
  ];
  return grid('Deployments', 'deployments', columns, (/** @type {Line} */ line) => line.key);
}
