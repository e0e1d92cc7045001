// The Files page: an app's directory and its data directory, a page of entries at a time.

import { appPath, request } from './api.js';
import { h, show } from './dom.js';
import { tryAction } from './failures.js';
import * as dialogs from './file-dialogs.js';
import { linkTo } from './file-dialogs.js';
import { uploaderOf } from './file-uploads.js';
import { bytes, dateTime, escapeControls } from './format.js';
import { badge, button, empty, searchInput } from './ui.js';

/** @typedef {import('./file-dialogs.js').Entry} Entry */

const PAGE_ENTRIES = 500;
const SEARCH_DELAY_MS = 250;
const COLUMNS = ['Name', 'Size', 'Modified', 'After an update', ''];
const FOR_DEVELOPERS = { class: 'btn develop' };
const PERSISTENCE = {
  persistent: ['good', 'kept'],
  temporary: ['partial', 'may be set aside'],
  release: ['stopped', 'replaced; read-only'],
  separate: ['partial', "not in the app's directory"],
  missing: ['failed', 'target is missing'],
  mixed: null,
};

/** @type {(app: string, path: string) => HTMLElement} */
function breadcrumbs(app, path) {
  const parts = path.split('/').filter(Boolean);
  const isData = parts[0] === '~';
  const links = parts.map((name, at) =>
    h('a', { href: linkTo(app, parts.slice(0, at + 1).join('/')) }, escapeControls(name))
  );
  const top = h(
    'a',
    { href: linkTo(app, isData ? '~' : '') },
    `${isData ? 'Data' : 'App'} directory`
  );
  const trail = [top, ...links.slice(Number(isData))];
  return h(
    'nav.grow',
    { 'aria-label': 'Path' },
    trail.map((link, at) => [at > 0 && ' / ', link])
  );
}

/** @param {Entry} entry */
function persistenceBadge({ persistence }) {
  const [state, words] = PERSISTENCE[persistence] ?? [];
  if (!state) return h('span.doc', 'depends on the file');
  const { node, set } = badge(state);
  set(state, words);
  node.title = dialogs.CAUTIONS[persistence] ?? '';
  return node;
}

/** @param {import('./file-dialogs.js').Target} target */
async function download({ app, path }) {
  const { path: href, name } = await dialogs.post(app, 'download', { path });
  h('a', { href, download: name }).click();
}

/** @type {(directory: import('./file-dialogs.js').Target, entry: Entry) => HTMLElement} */
function row(directory, entry) {
  const target = { ...directory, path: dialogs.pathIn(directory.path, entry.name) };
  const name = escapeControls(entry.name);
  const isFile = entry.type === 'file';
  /** @type {(label: string, act: typeof dialogs.rename) => HTMLElement} */
  const action = (label, act) =>
    button(label, () => tryAction(`"${label}"`, async () => act(target, entry)), {
      class: 'btn small',
      'aria-label': `${label} ${name}`,
    });
  const cells = [
    [
      entry.type === 'directory'
        ? h('a', { href: linkTo(target.app, target.path) }, `${name}/`)
        : h('span', name),
      entry.isLink && [' ', h('small', 'symlink')],
    ],
    isFile ? bytes(entry.size) : '–',
    dateTime(entry.modified),
    persistenceBadge(entry),
    [
      isFile && [
        action(entry.writable ? 'Edit' : 'View', dialogs.edit),
        action('Download', download),
      ],
      entry.persistence !== 'release' && [
        action('Rename', dialogs.rename),
        action('Restore', dialogs.restore),
        action('Delete', dialogs.remove),
      ],
    ],
  ];
  const classes = ['name', 'n', '', 'whole', 'acts'];
  return h(
    'tr',
    { role: 'row' },
    cells.map((cell, at) =>
      h('td', { role: 'cell', class: classes[at], 'data-label': COLUMNS[at] }, cell)
    )
  );
}

/**
 * @param {HTMLElement} root
 * @param {string} app
 * @param {string} path the directory to show
 */
export async function filesTab(root, app, path) {
  let offset = 0;
  let loads = 0;
  let timer = 0;
  const directory = { app, path, reload: () => tryAction('Listing the files', load) };
  const search = searchInput('Find a name');
  const body = h('tbody', { role: 'rowgroup' });
  const headers = COLUMNS.map((label) =>
    h(
      'th',
      { role: 'columnheader', scope: 'col', class: label === 'Size' && 'n' },
      label || h('span.sr-only', 'Actions')
    )
  );
  const table = h(
    'div.card.flush',
    h(
      'table.cards.files',
      { role: 'table', 'aria-label': 'Files' },
      h('thead', { role: 'rowgroup' }, h('tr', { role: 'row' }, headers)),
      body
    )
  );
  const none = empty('No files.');
  const turn = (/** @type {number} */ pages) => () => {
    offset += pages * PAGE_ENTRIES;
    directory.reload();
  };
  const previous = button('Previous page', turn(-1));
  const next = button('Next page', turn(1));

  async function load() {
    const id = (loads += 1);
    const query = new URLSearchParams({ path, search: search.value, offset: String(offset) });
    /** @type {{ files: Entry[], more: boolean }} */
    const { files, more } = await request('GET', `${appPath(app, 'files')}?${query}`);
    if (id !== loads) return;
    body.replaceChildren(...files.map((entry) => row(directory, entry)));
    show(table, files.length);
    show(none, !files.length);
    show(previous, offset);
    show(next, more);
  }

  search.addEventListener('input', () => {
    offset = 0;
    clearTimeout(timer);
    timer = window.setTimeout(directory.reload, SEARCH_DELAY_MS);
  });
  const uploads = uploaderOf(app);
  const chooser = h('input', { type: 'file', multiple: true, hidden: true });
  chooser.addEventListener('change', () => {
    const files = [...chooser.files];
    chooser.value = '';
    tryAction('The upload', () => uploads.upload(path, files));
  });
  const restoreDeleted = () => dialogs.restore({ ...directory, path: path && `${path}/` });
  const isData = path.split('/')[0] === '~';
  uploads.reload = directory.reload;
  await load();
  root.append(
    h(
      'div.heading',
      h('h2', 'Files'),
      h(
        'div.actions',
        h(
          'a.btn.develop',
          { href: linkTo(app, isData ? '' : '~') },
          `Open the ${isData ? 'app' : 'data'} directory`
        ),
        button(
          'Restore a deleted file',
          () => tryAction('Restoring', restoreDeleted),
          FOR_DEVELOPERS
        ),
        button('New directory', () => dialogs.createDirectory(directory), FOR_DEVELOPERS),
        button('Upload', () => chooser.click(), { class: 'btn primary develop' }),
        chooser
      )
    ),
    h('div.toolbar', breadcrumbs(app, path), search),
    uploads.progress,
    uploads.notice,
    table,
    none,
    h('div.actions', previous, next)
  );
  function close() {
    clearTimeout(timer);
    if (uploads.reload === directory.reload) uploads.reload = () => {};
  }
  return { close };
}
