// The history of an app's or the server's settings, with a button to undo each change.

import { unlessUnsafe } from './actions.js';
import { appPath, request } from './api.js';
import { dialog } from './dialog.js';
import { h, show } from './dom.js';
import { who } from './events.js';
import { showLoadError } from './failures.js';
import { dateTime } from './format.js';
import { reloadOn } from './live.js';
import { button, customCell, empty, grid, heading, toast } from './ui.js';

/**
 * @typedef {{ key: string, before: string | null, after: string | null }} Setting
 * @typedef {{ id: string, time: string, by: any, settings: Setting[], mayUndo: boolean }} Change
 */

/** @param {string} app empty for the server */
const changesPath = (app) => (app ? appPath(app, 'changes') : '/settings/changes');

/** @type {(key: string, from: string | null, to: string | null) => HTMLElement} */
const line = (key, from, to) =>
  h('div', h('code', key), `: ${from ?? 'not set'} → ${to ?? 'not set'}`);

/** @type {(app: string, id: string) => Promise<boolean>} */
export async function undoChange(app, id) {
  const path = `${changesPath(app)}/${encodeURIComponent(id)}/undo`;
  const { settings, warnings } = await unlessUnsafe('Undo', (/** @type {boolean} */ overwrite) =>
    request('POST', path, overwrite ? { overwrite } : {})
  );
  toast(`Restored ${settings.join(', ')}`, warnings.length ? 'warn' : 'ok', warnings.join(' '));
  return true;
}

/** @type {(app: string, change: Change) => unknown[]} */
function undoCell(app, { id, settings }) {
  const confirm = () =>
    dialog({
      title: 'Undo this change?',
      body: settings.map(({ key, before, after }) => line(key, after, before)),
      ok: 'Undo',
      submit: () => undoChange(app, id),
    });
  const keys = settings.map(({ key }) => key).join(', ');
  const node = button('Undo', confirm, { 'aria-label': `Undo the change of ${keys}` });
  return [[node], (/** @type {Change} */ { mayUndo }) => show(node, mayUndo)];
}

/** @param {Change} change */
const settingsCell = ({ settings }) => [
  h(
    'div',
    settings.map(({ key, before, after }) => line(key, before, after))
  ),
];

/** @type {(root: HTMLElement, app: string) => Promise<{ close: () => void }>} */
export async function changesTab(root, app) {
  const columns = [
    ['Change', 'source', customCell(settingsCell)],
    ['When', '', (/** @type {Change} */ { time }) => dateTime(time)],
    ['Who', '', (/** @type {Change} */ { by }) => who(by).filter(Boolean).join(', ')],
    ['', 'acts', customCell((/** @type {Change} */ change) => undoCell(app, change))],
  ];
  const table = grid('Changes of settings', '', columns, (/** @type {Change} */ { id }) => id);
  const none = empty('No changes of settings are recorded.');
  async function load() {
    const { changes } = await request('GET', changesPath(app));
    table.update(changes);
    show(none, !changes.length);
  }
  await load();
  root.append(table.node, none);
  // The app's page reports a deleted app.
  const reload = () => load().catch((problem) => problem.status !== 404 && showLoadError(problem));
  return { close: reloadOn('configured', app, reload) };
}

/** @param {HTMLElement} root */
export async function serverChanges(root) {
  const title = 'Changes of settings';
  root.append(heading(title));
  return { title, ...(await changesTab(root, '')) };
}
