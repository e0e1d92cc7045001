// The dialogs of the Files page. A file's content is only ever the value of a text area.

import { appPath, followSteps, request } from './api.js';
import { dialog } from './dialog.js';
import { h } from './dom.js';
import { appLink, dateTime, escapeControls } from './format.js';
import { field, textInput, toast } from './ui.js';

/**
 * @typedef {object} Target a file or directory
 * @property {string} app
 * @property {string} path
 * @property {() => unknown} reload called after a change
 * @typedef {{ name: string, type: string, size: number, modified: string, isLink: boolean,
 *   writable: boolean, persistence: 'persistent' | 'temporary' | 'release' | 'mixed' | 'separate' |
 *   'missing' }} Entry
 */

/** @type {Partial<Record<Entry['persistence'], string>>} */
export const CAUTIONS = {
  temporary:
    'An update sets this aside if it came with the release, or if the app could load it as code. To keep it, commit it, or have its path added to the setting shared.',
  separate:
    "This is only in the data directory. If the app should serve it, move it to the same path in the app's directory.",
};

/** @type {(app: string, path: string) => string} */
export const linkTo = (app, path) =>
  appLink(app, path ? `files/${encodeURIComponent(path)}` : 'files');

/** @type {(app: string, action: string, body: object) => Promise<any>} */
export const post = (app, action, body) => request('POST', appPath(app, 'files', action), body);

/**
 * @param {string} directory
 * @param {string} name
 */
export const pathIn = (directory, name) =>
  directory || name === '~' ? `${directory || '.'}/${name}` : name;

/** @type {(target: Target, entry: Entry) => Promise<void>} */
export async function edit({ app, path, reload }, { writable, persistence }) {
  const address = appPath(app, 'files', 'text');
  const { content, version } = await request('GET', `${address}?${new URLSearchParams({ path })}`);
  // A text area has only line feeds.
  const newline = content.includes('\r') ? '\r\n' : '\n';
  const mayEdit = writable && content.replace(/\r\n?|\n/g, newline) === content;
  const area = h('textarea.code', { rows: 22, spellcheck: 'false', readonly: !mayEdit });
  area.value = content;
  const reason = writable
    ? 'It has mixed line endings, which saving would change.'
    : 'It is read-only, because it comes with the release.';
  const doc = mayEdit ? CAUTIONS[persistence] : reason;
  async function submit() {
    await request('PUT', address, { path, version, content: area.value.replaceAll('\n', newline) });
    toast(`Saved ${escapeControls(path)}`, 'ok', 'The app may need a restart to read it.');
    reload();
  }
  dialog({
    title: escapeControls(path),
    ok: 'Save',
    fields: [field('content', 'Content', area, doc)],
    submit: mayEdit ? submit : undefined,
  }).classList.add('wide');
}

/** @type {(target: Target, entry: Entry) => void} */
export function rename({ app, path, reload }, entry) {
  const name = field(
    'name',
    'New name',
    textInput(),
    "To move it, enter a path in the app's directory, such as uploads/logo.png or ./logo.png."
  );
  name.control.value = entry.name;
  dialog({
    title: `Rename ${escapeControls(entry.name)}`,
    ok: 'Rename',
    fields: [name],
    async submit() {
      await post(app, 'rename', { path, name: name.control.value });
      reload();
    },
  });
}

/** @type {(target: Target, entry: Entry) => void} */
export function remove({ app, path, reload }, { name, type, isLink }) {
  const what = type === 'directory' ? 'the directory with all that it contains' : 'the file';
  dialog({
    title: `Delete ${escapeControls(name)}?`,
    ok: 'Delete',
    tone: 'danger',
    body: h(
      'p',
      isLink
        ? 'This deletes only the symlink, which the app may need to find its files.'
        : `This deletes ${what}. Only a backup or snapshot can bring it back.`
    ),
    async submit() {
      await post(app, 'delete', { path });
      reload();
    },
  });
}

/** @param {Target} directory */
export function createDirectory({ app, path, reload }) {
  const name = field('path', 'Name', textInput());
  dialog({
    title: 'New directory',
    ok: 'Create',
    fields: [name],
    async submit() {
      await post(app, 'directory', { path: pathIn(path, name.control.value) });
      reload();
    },
  });
}

/** @param {string} app */
async function backupOptions(app) {
  /** @type {{ backups: { name: string, time: string }[] }} */
  const { backups } = await request('GET', appPath(app, 'files', 'backups'));
  return backups.map(({ name, time }) => h('option', { value: name }, dateTime(time)));
}

/**
 * @param {Pick<Target, 'app' | 'path' | 'reload'> & { copy?: string }} target its path may be a file's, or the
 *   beginning of a deleted one's; `copy` names the backup or snapshot that a remedy has found intact
 */
export async function restore({ app, path, reload, copy }) {
  const options = copy ? [h('option', { value: copy }, copy)] : await backupOptions(app);
  if (!options.length) {
    dialog({
      title: `${app} has no backup yet`,
      body: h('p', 'Files can be restored once the first backup has run.'),
    });
    return;
  }
  const where = field('path', 'File or directory', textInput('uploads/logo.png'));
  where.control.value = path;
  const backup = field('at', copy ? 'Intact copy' : 'Backup', h('select', options));
  const progress = h('p.doc', { role: 'status' });
  const effect =
    'It goes back to how it was then, so a directory loses the files that were added since. If it still exists, ood sets the current version aside and restarts the app.';
  dialog({
    title: copy ? 'Restore the file' : 'Restore from a backup',
    ok: 'Restore',
    body: [h('p', effect), progress],
    fields: [where, backup],
    async submit() {
      const order = { path: where.control.value, at: backup.control.value };
      const { result } = /** @type {any} */ (
        await followSteps(appPath(app, 'files', 'restore'), order, (/** @type {string} */ step) => {
          progress.textContent = step;
        }).finally(() => progress.replaceChildren())
      );
      reload();
      if (result.failed[app]) throw new Error(result.failed[app]);
      const gaps = [...result.gaps, ...result.unrestored].map(({ text }) => text);
      if (result.down[app]) gaps.push(`${app} doesn't answer: ${result.down[app]}`);
      const { notes, setAside } = result.results[app];
      const title = `Restored ${escapeControls(order.path)}${gaps.length ? ', but something is wrong' : ''}`;
      const lines = [...gaps, ...notes].map((line) => h('p', line));
      const wayBack =
        setAside &&
        h(
          'p',
          h('a', { href: linkTo(app, setAside) }, 'Open the previous version'),
          ', and use Rename to move a file back.'
        );
      if (lines.length) dialog({ title, body: [lines, wayBack || null] });
      else toast(title);
    },
  });
}
