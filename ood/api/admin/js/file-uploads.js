// Uploads files into one of an app's directories, one after another and with progress.

import { dialog } from './dialog.js';
import { h, show } from './dom.js';
import { bytes, escapeControls } from './format.js';
import { pathIn, post } from './file-dialogs.js';
import { RunningCommand } from './running-command.js';
import { button, toast } from './ui.js';

/** @param {string} path */
const confirmReplacing = (path) =>
  new Promise((resolve) => {
    dialog({
      title: `Replace ${escapeControls(path)}?`,
      body: h('p', 'It already exists, and stays as it is until the upload is complete.'),
      ok: 'Replace',
      tone: 'danger',
      cancel: 'Skip',
      submit: () => resolve(true),
    }).addEventListener('close', () => resolve(false));
  });

/**
 * Returns the command that takes a file's content; null if the user keeps the existing file.
 * @type {(app: string, path: string, size: number) => Promise<RunningCommand | null>}
 */
async function begin(app, path, size) {
  const start = async (/** @type {boolean} */ replace) =>
    new RunningCommand(app, (await post(app, 'upload', { path, size, replace })).id);
  try {
    return await start(false);
  } catch (/** @type {any} */ problem) {
    if (problem.code !== 'exists') throw problem;
    return (await confirmReplacing(path)) ? start(true) : null;
  }
}

/** The progress line, and `upload()`, which rejects at the first failure. */
export function uploader() {
  /** @type {RunningCommand | null} */
  let command = null;
  const label = h('span');
  const bar = h('progress', { max: 1, 'aria-label': 'Upload' });
  const cancel = button('Cancel', () => command?.stop(), { class: 'btn small' });
  const node = h('div.progress', { hidden: true }, label, bar, cancel);

  /** @type {(running: RunningCommand, path: string, file: File) => Promise<void>} */
  async function transfer(running, path, file) {
    const showProgress = (/** @type {number} */ sent) => {
      label.textContent = `${escapeControls(file.name)}: ${bytes(sent)} of ${bytes(file.size)}`;
      bar.value = sent / Math.max(file.size, 1);
    };
    showProgress(0);
    let said = '';
    const [{ status, error }] = await Promise.all([
      running.follow((text) => (said = text)),
      running.send(file, showProgress),
    ]);
    if (status || error) throw new Error(`${path} was not uploaded: ${error || said.trim()}`);
    toast(`Uploaded ${escapeControls(path)}`);
  }

  return {
    node,
    /** @type {(directory: import('./file-dialogs.js').Target, files: File[]) => Promise<void>} */
    async upload({ app, path: directory, reload }, files) {
      if (!node.hidden) throw new Error('Wait until the current upload has finished.');
      show(node, true);
      try {
        for (const file of files) {
          const path = pathIn(directory, file.name);
          command = await begin(app, path, file.size);
          if (command) await transfer(command, path, file);
        }
      } finally {
        show(node, false);
        reload();
      }
    },
  };
}
