// The modal dialog, which shows the error of its own action, and offers Cancel only while that is true.

import { h } from './dom.js';
import { errorView } from './remedies.js';
import { button, newId, showFaults } from './ui.js';
import { unsaved } from './unsaved.js';

/** The `returnValue` of a dialog whose `submit()` has succeeded. */
export const SUBMITTED = 'submitted';

const allDialogs = () => [...document.querySelectorAll('dialog')];

/** Closes the dialogs of a view that was left, except for those with typed values or a running action. */
export function leaveDialogs() {
  for (const node of allDialogs()) if (!unsaved.get(node)?.()) node.close();
}

/** @type {(node: HTMLElement, selector: string) => string} */
const typedIn = (node, selector) =>
  [...node.querySelectorAll(selector)].map((/** @type {any} */ { value }) => value).join('');

/** @typedef {<T>(step: (signal: AbortSignal) => Promise<T>) => Promise<T>} Stoppable */

/**
 * Open a modal dialog, unless it is open. If `submit()` fails, it stays open and shows the error. Without `submit`, it
 * only informs. Fields follow the body, unless it contains them. While `submit` runs, it can be cancelled only during a
 * step that is passed to `stoppable`.
 * @param {{ title: string, body?: any, fields?: any[], ok?: string, tone?: string,
 *   submit?: (stoppable: Stoppable) => unknown, allowed?: () => unknown, cancel?: string }} options
 */
export function dialog({
  title,
  body,
  fields = [],
  ok = 'OK',
  tone = 'primary',
  submit,
  allowed,
  cancel = submit ? 'Cancel' : 'Close',
}) {
  const id = newId('dialog');
  const error = h('div.error', { role: 'alert', hidden: true });
  const okButton = h('button', { class: `btn ${tone}` }, ok);
  const cancelButton = button(cancel, () => node.close());
  const form = h(
    'form',
    { method: 'dialog', novalidate: true, onsubmit: run },
    h('h2', { id }, title),
    body,
    fields.map((item) => item.node).filter((item) => !body?.contains?.(item)),
    error,
    h('div.actions.end', cancelButton, submit && okButton)
  );
  const node = h('dialog', { 'aria-labelledby': id }, form);
  node.oodText = node.textContent;
  const twin = allDialogs().find(
    (/** @type {any} */ one) => one.open && one.oodText === node.oodText
  );
  if (twin) return twin;

  const closed = new AbortController();
  const [values, texts] = [typedIn(node, 'input, textarea'), typedIn(node, 'textarea')];
  const isBusy = () => node.hasAttribute('aria-busy');
  const ignoresEscape = () => cancelButton.disabled || typedIn(node, 'textarea') !== texts;
  function update(mayCancel = !cancelButton.disabled) {
    okButton.disabled = isBusy() || (allowed ? !allowed() : false);
    cancelButton.disabled = !mayCancel;
    // Preventing the event stops only the first Escape.
    node.setAttribute('closedby', ignoresEscape() ? 'none' : 'closerequest');
  }
  /** @type {Stoppable} */
  async function stoppable(step) {
    update(true);
    const result = await step(closed.signal).finally(() => update(false));
    if (!node.open) throw new DOMException('cancelled', 'AbortError');
    return result;
  }
  /** @param {Event} event */
  async function run(event) {
    event.preventDefault();
    if (okButton.disabled) return;
    node.setAttribute('aria-busy', 'true');
    error.hidden = true;
    update(false);
    try {
      await submit?.(stoppable);
      node.close(SUBMITTED);
    } catch (/** @type {any} */ problem) {
      const unmatched = showFaults(fields, problem.faults ?? []);
      const message = problem.faults?.length ? unmatched.join('; ') : errorView(problem);
      error.replaceChildren(message);
      error.hidden = !message || problem.name === 'AbortError';
    }
    node.removeAttribute('aria-busy');
    update(true);
  }
  // What is typed to confirm a danger is no work.
  const isEdited = () => tone !== 'danger' && typedIn(node, 'input, textarea') !== values;
  unsaved.set(node, () => node.open && (isBusy() || isEdited()));
  node.addEventListener('input', () => update());
  node.addEventListener('cancel', (/** @type {Event} */ event) => {
    if (event.target === node && ignoresEscape()) event.preventDefault();
  });
  node.addEventListener('click', (/** @type {any} */ { target }) => {
    if (target.closest('a[href^="#"]') && !isBusy()) node.close();
  });
  node.addEventListener('close', () => {
    closed.abort();
    unsaved.delete(node);
    node.remove();
  });
  document.body.append(node);
  update();
  node.showModal();
  return node;
}
