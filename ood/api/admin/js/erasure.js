// Deletes an app together with its backups, and shows what remains of it.

import { appPath, followSteps } from './api.js';
import { dialog } from './dialog.js';
import { findingView } from './remedies.js';
import { toast } from './ui.js';

/**
 * @param {string} name
 * @param {boolean} purge
 */
export async function erase(name, purge) {
  const answer = await followSteps(appPath(name, 'erase'), { purge }, () => {});
  /** @type {{ text: string, remedies: any[] }[]} */
  const remnants = /** @type {any} */ (answer).result.remnants;
  location.hash = '#/';
  if (!remnants.length) return void toast(`${name} deleted, and its backups erased`);
  dialog({
    title: `${name} is deleted, but some of its data remains`,
    body: remnants.map(({ text, remedies }) => findingView({ cause: text, remedies })),
  });
}
