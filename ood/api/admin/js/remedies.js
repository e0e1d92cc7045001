// Shows remedies: as buttons where the user's role allows them, and otherwise in words.

import { h } from './dom.js';
import { escapeControls } from './format.js';
import { forPage, forRole, hasShell, inWords } from './role-text.js';

/**
 * @typedef {{ kind: string, app: string, target: string, version: string, flags: string[],
 *   settings: { key: string, value: string | null }[] }} RemedyAction
 * @typedef {{ text?: string, command?: string, actions?: RemedyAction[] }} Remedy
 * @typedef {{ message?: string, hint?: string, details?: string[], remedies?: Remedy[] }} Failure
 * @typedef {{ cause: string, evidence?: string[], remedies?: Remedy[] }} Finding
 */

/** @type {(remedy: Remedy) => Promise<HTMLElement | null>} */
let buttonFor = async () => null;

/**
 * Lets the page supply the buttons, whose actions show remedies in turn. A report has none.
 * @param {typeof buttonFor} make
 */
export function provideRemedyButtons(make) {
  buttonFor = make;
}

/** @param {string} command */
function commandView(command) {
  const copy = h('button.btn.small', { type: 'button' }, 'Copy');
  copy.onclick = () =>
    navigator.clipboard.writeText(command).then(
      () => (copy.textContent = 'Copied'),
      () => (copy.textContent = "Can't copy")
    );
  return h('span.command', h('code', command), navigator.clipboard && copy);
}

/** @param {Remedy} remedy */
async function remedyControl(remedy) {
  const { command = '' } = remedy;
  const control = await buttonFor(remedy).catch(() => null); // fails while ood is down
  if (control) return control;
  if (command.startsWith('ood help ')) return h('span', inWords(command));
  return hasShell() ? commandView(command) : h('span', 'Ask an administrator.');
}

/** @param {Remedy} remedy */
export function remedyView(remedy) {
  const { text = '', command } = remedy;
  const words = text && h('span', forRole(text), command && ':');
  const node = h('div.remedy', words);
  if (command) {
    remedyControl(remedy).then((control) => {
      // A link's label says as much as a lead such as "see its log".
      if (
        (control.href || command.startsWith('ood help ')) &&
        words &&
        /^(see|for the)[\w ]*$/.test(text)
      )
        words.remove();
      else if (words) control.hidden = false; // the words lead to it, even on its own page
      node.append(control);
    });
  }
  return node;
}

/** @param {Remedy[]} remedies */
const remedyViews = (remedies) =>
  remedies
    .map((remedy) => ({ ...remedy, text: forPage(remedy.text ?? '') }))
    .filter(({ text, command }) => text || command)
    .map(remedyView);

/**
 * An error's details and remedies. Older records and the page's own errors have only a hint.
 * @param {Failure} failure
 */
export function adviceView({ details = [], remedies = [], hint = '' }) {
  const advice = details.length || remedies.length ? remedies : [{ text: hint }];
  return [...details.map((text) => remedyView({ text })), ...remedyViews(advice)];
}

/** @param {Failure} failure */
export const errorView = (failure) =>
  h('div', h('p', forRole(failure.message ?? '')), adviceView(failure));

/** @param {Finding} finding */
export const findingView = ({ cause, evidence = [], remedies = [] }) =>
  h(
    'div.finding',
    h('p', forRole(cause)),
    evidence.map((line) => h('p.doc', escapeControls(line))),
    remedyViews(remedies)
  );
