// Uploads files into one of an app's directories, one after another and with progress.

import { dialog } from './dialog.js';
import { h, show } from './dom.js';
import { bytes, escapeControls } from './format.js';
import { pathIn, post } from './file-dialogs.js';
import { RunningCommand } from './running-command.js';
import { button, iconButton, toast } from './ui.js';
import { needsPage } from './unsaved.js';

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

/**
 * Returns why a file isn't in place; empty if it is.
 * @param {RunningCommand} command
 * @param {File} file
 * @param {(sent: number) => void} onProgress
 */
async function transfer(command, file, onProgress) {
  let said = '';
  const [{ status, error }] = await Promise.all([
    command.follow((text) => (said = text)),
    command.send(file, onProgress),
  ]);
  return error || (status ? said.trim() || `exit status ${status}` : '');
}

/** An app's uploads, with their progress and the files that have failed. */
class Uploader {
  /** @type {RunningCommand | null} */
  command = null;
  isCancelled = false;
  /** Lists the directory that is shown. */
  reload = () => {};
  label = h('span');
  bar = h('progress', { max: 1, 'aria-label': 'Upload' });
  progress = h(
    'div.progress',
    { hidden: true },
    this.label,
    this.bar,
    button('Cancel', () => this.cancel(), { class: 'btn small' })
  );
  failures = h('div.grow');
  notice = h(
    'div.failure',
    { role: 'alert', hidden: true },
    this.failures,
    iconButton('errored', 'Dismiss this error', () => this.dismiss(), { class: 'btn quiet icon' })
  );

  /** @param {string} app */
  constructor(app) {
    this.app = app;
  }

  cancel() {
    this.isCancelled = true;
    this.command?.stop();
  }

  dismiss() {
    this.failures.replaceChildren();
    show(this.notice, false);
  }

  /**
   * Tries each file, whatever happens to the others.
   * @param {string} directory
   * @param {File[]} files
   */
  async upload(directory, files) {
    if (!this.progress.hidden) throw new Error('Wait until the current upload has finished.');
    this.isCancelled = false;
    this.dismiss();
    show(this.progress, true);
    for (const file of files) {
      const failure = await needsPage(this.uploadFile(pathIn(directory, file.name), file));
      if (!failure) continue;
      this.failures.append(h('p', escapeControls(failure)));
      if (!show(this.notice, true).isConnected) toast(escapeControls(failure), 'warn');
    }
    show(this.progress, false);
    this.reload();
  }

  /**
   * Returns a sentence if the file may be missing.
   * @param {string} path
   * @param {File} file
   */
  async uploadFile(path, file) {
    let isSent = false;
    const showProgress = (/** @type {number} */ sent) => {
      isSent = sent > 0 && sent === file.size;
      this.label.textContent = `${escapeControls(file.name)}: ${bytes(sent)} of ${bytes(file.size)}`;
      this.bar.value = sent / Math.max(file.size, 1);
    };
    const missing = (/** @type {string} */ reason) =>
      `${path} was not uploaded: ${this.isCancelled ? 'cancelled' : reason}`;
    if (this.isCancelled) return missing('');
    showProgress(0);
    try {
      this.command = await begin(this.app, path, file.size);
      if (!this.command) return '';
      if (this.isCancelled) await this.command.stop();
      const reason = await transfer(this.command, file, showProgress);
      if (reason) return missing(reason);
    } catch (/** @type {any} */ { message }) {
      return isSent ? `${path} may not have been uploaded: ${message}` : missing(message);
    }
    toast(`Uploaded ${escapeControls(path)}`);
    return '';
  }
}

/** @type {Map<string, Uploader>} they outlast the page of a directory */
const uploaders = new Map();

/** @param {string} app */
export function uploaderOf(app) {
  const uploader = uploaders.get(app) ?? new Uploader(app);
  uploaders.set(app, uploader);
  return uploader;
}
