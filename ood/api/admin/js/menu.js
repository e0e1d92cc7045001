// A button that opens a menu, with the keys of WAI-ARIA's menu button pattern.

import { List, attribute, h, show } from './dom.js';
import { iconButton, newId } from './ui.js';

/** @typedef {{ label: string, run: () => unknown, danger?: boolean }} MenuItem */

/**
 * Returns the index of the item that a key leads to, or -1.
 * @param {string} key
 * @param {number} current
 * @param {string[]} labels
 */
function indexAfter(key, current, labels) {
  const following = labels.map((_, step) => (current + 1 + step) % labels.length);
  const moves = /** @type {Record<string, number | undefined>} */ ({
    ArrowDown: following[0],
    ArrowUp: following.at(-2),
    Home: 0,
    End: labels.length - 1,
  });
  return moves[key] ?? following.find((at) => labels[at][0] === key.toUpperCase()) ?? -1;
}

/**
 * @param {string} label
 * @returns {{ node: HTMLElement, update: (items: MenuItem[]) => void }}
 */
export function menu(label) {
  const id = newId('menu');
  const list = h('div', { id, role: 'menu', 'aria-label': label, hidden: true, onkeydown: onKey });
  const opener = iconButton('more', label, () => (list.hidden ? open(0) : close()), {
    'aria-haspopup': 'menu',
    'aria-expanded': 'false',
    'aria-controls': id,
    onkeydown(/** @type {KeyboardEvent} */ event) {
      if (!['ArrowDown', 'ArrowUp'].includes(event.key)) return;
      event.preventDefault();
      open(event.key === 'ArrowUp' ? -1 : 0);
    },
  });
  const node = h('div.menu', opener, list);
  const rows = new List(list, (/** @type {MenuItem} */ item) => ({ node: itemButton(item) }));

  /** @param {MenuItem} item */
  function itemButton({ label: text, run, danger }) {
    const onclick = () => {
      close();
      run();
    };
    return h('button', { role: 'menuitem', tabindex: '-1', class: danger && 'bad', onclick }, text);
  }

  /** @param {number} index of the item to focus */
  function open(index) {
    show(list, true);
    attribute(opener, 'aria-expanded', 'true');
    [...list.children].at(index)?.focus();
    document.addEventListener('pointerdown', closeIfOutside);
  }

  function close() {
    opener.focus({ preventScroll: true });
    show(list, false);
    attribute(opener, 'aria-expanded', 'false');
    document.removeEventListener('pointerdown', closeIfOutside);
  }

  /** @param {Event} event */
  function closeIfOutside({ target }) {
    if (!node.contains(target)) close();
  }

  /** @param {KeyboardEvent} event */
  function onKey(event) {
    if (['Escape', 'Tab'].includes(event.key)) return close();
    const items = [...list.children];
    const labels = items.map((item) => item.textContent);
    const next = items[indexAfter(event.key, items.indexOf(event.target), labels)];
    if (!next || event.ctrlKey || event.metaKey || event.altKey) return;
    event.preventDefault();
    next.focus();
  }

  return {
    node,
    update(items) {
      show(node, items.length);
      rows.update(items, (/** @type {MenuItem} */ item) => item.label);
    },
  };
}
