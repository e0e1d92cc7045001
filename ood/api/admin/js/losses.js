// Asks before a command takes something from an app.

import { h } from './dom.js';

/** @typedef {{ value: string, text: string }} Choice */
/** @typedef {{ option?: string, choices: Choice[] }} Question */

/** @type {(problem: Question | null) => boolean} */
export const isAboutLosses = (problem) => problem?.option === 'losses';

/** Makes the value of an offer out of the ID of the loss that it avoids. */
const KEEP = 'keep';

/** @type {(loss: Choice, offer: Choice) => HTMLElement} */
function keepOrSetAside(loss, offer) {
  /** @type {(label: string, choice: Choice, text: string) => HTMLElement} */
  const option = (label, { value }, text) =>
    h(
      'label.inline',
      h('input', { type: 'radio', name: loss.value, value, checked: value === offer.value }),
      h('span', label, h('small', ` ${text}`))
    );
  return h(
    'div.stack',
    { role: 'radiogroup', 'aria-label': offer.text },
    option('Keep', offer, `${offer.text}, also in later updates`),
    option('Set aside', loss, loss.text)
  );
}

/**
 * Shows the losses, and resolves with whether the user accepts or avoids them.
 * @param {Question} question
 * @param {string[]} accepted the answers of the command so far; gets the new ones
 * @returns {Promise<boolean>}
 */
export async function confirmLosses({ choices }, accepted) {
  const { dialog } = await import('./dialog.js'); // which needs the API client, as that needs this
  /** @type {Choice[]} */
  const unavoidable = [];
  const questions = h('div.stack');
  for (const loss of choices.filter(({ value }) => !value.startsWith(KEEP))) {
    const offer = choices.find(({ value }) => value === KEEP + loss.value);
    if (offer) questions.append(keepOrSetAside(loss, offer));
    else unavoidable.push(loss);
  }
  const items = unavoidable.map(({ text }) => h('li', text));
  const hasLosses = items.length > 0;
  return new Promise((resolve) => {
    dialog({
      title: 'This has side effects',
      body: h('div.stack', hasLosses && [h('p', 'Afterwards:'), h('ul', items)], questions),
      ok: hasLosses ? 'Continue anyway' : 'Continue',
      tone: hasLosses ? 'danger' : 'primary',
      submit: () => {
        const chosen = [...questions.querySelectorAll('input')].filter((input) => input.checked);
        accepted.push(...[...unavoidable, ...chosen].map(({ value }) => value));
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
