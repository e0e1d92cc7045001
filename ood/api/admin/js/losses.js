// Asks before a command takes something from an app.

import { h } from './dom.js';

/** @typedef {{ option?: string, choices: { value: string, text: string }[] }} Question */

/** @type {(problem: Question | null) => boolean} */
export const isAboutLosses = (problem) => problem?.option === 'losses';

/**
 * Shows the losses, and resolves with whether the user accepts them.
 * @param {Question} question
 * @param {string[]} accepted those of the command so far; gets the new ones
 * @returns {Promise<boolean>}
 */
export async function confirmLosses({ choices }, accepted) {
  const { dialog } = await import('./dialog.js'); // which needs the API client, as that needs this
  return new Promise((resolve) => {
    dialog({
      title: 'This has side effects',
      body: h(
        'div.stack',
        h('p', 'Afterwards:'),
        h(
          'ul',
          choices.map(({ text }) => h('li', text))
        )
      ),
      ok: 'Continue anyway',
      tone: 'danger',
      submit: () => {
        accepted.push(...choices.map(({ value }) => value));
        resolve(true);
      },
    }).addEventListener('close', () => resolve(false));
  });
}

/**
 * Calls `attempt`, and repeats it if the user accepts its losses. Declining throws an AbortError.
 * @template T
 * @param {(accepted: string[]) => Promise<T>} attempt
 * @returns {Promise<T>}
 */
export async function askingAboutLosses(attempt) {
  const accepted = /** @type {string[]} */ ([]);
  for (;;) {
    try {
      return await attempt(accepted);
    } catch (/** @type {any} */ problem) {
      if (!isAboutLosses(problem)) throw problem;
      if (!(await confirmLosses(problem, accepted)))
        throw new DOMException('declined', 'AbortError');
    }
  }
}
