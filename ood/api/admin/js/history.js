// The History view.

import { h, show } from './dom.js';
import { feed } from './events.js';
import { redraw } from './live.js';
import { button, heading, searchInput } from './ui.js';

const LINES_AT_FIRST = 125;
const LINES_MAX = 2000;

/**
 * @param {HTMLElement} root
 * @param {string} [app]
 */
export async function historyView(root, app) {
  const search = searchInput('Search the history');
  let limit = LINES_AT_FIRST;
  const list = feed(() => ({ limit, search: search.value.trim(), ...(app && { app }) }));
  const older = button('Show older', () => {
    limit *= 2;
    redraw();
  });
  search.addEventListener('input', redraw);
  const notifications = h('a.btn.changes', { href: '#/notifications' }, 'Notifications');
  root.append(
    heading(app ? `History of ${app}` : 'History', search, notifications),
    list.node,
    h('div.actions', older)
  );
  await list.ready;
  return { title: 'History', draw: () => show(older, list.draw() === limit && limit < LINES_MAX) };
}
