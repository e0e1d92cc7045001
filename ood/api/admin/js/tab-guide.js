// The Guide page of an app from the catalog: the help from its recipe.

import { request } from './api.js';
import { h } from './dom.js';
import { apps } from './live.js';
import { passwordButton } from './privacy.js';
import { empty } from './ui.js';

/** @param {string} words */
const paragraph = (words) =>
  h(
    'p',
    words.split('`').map((part, at) => (at % 2 ? h('code', part) : part))
  );

/**
 * Renders paragraphs, code spans and fenced blocks, which is all that recipes use.
 * @param {string} markdown
 */
const blocks = (markdown) =>
  markdown
    .split(/^```\w*\n?/m)
    .flatMap((part, at) =>
      at % 2
        ? h('pre.commands', part.trimEnd())
        : part.split(/\n\n+/).flatMap((words) => (words.trim() ? paragraph(words) : []))
    );

/**
 * @param {HTMLElement} root
 * @param {string} name
 */
export async function guideTab(root, name) {
  const wanted = `app:${apps.get(name)?.recipe}`;
  /** @type {{ apps: import('./catalog.js').CatalogApp[] }} */
  const catalog = await request('GET', '/catalog');
  const app = catalog.apps.find(({ source }) => source === wanted);
  if (!app) {
    root.append(empty(`${name} is not from the catalog.`));
    return;
  }
  const manual = h(
    'a',
    { href: app.website, target: '_blank', rel: 'noreferrer' },
    'Its own manual'
  );
  root.append(
    h('p', `${app.title}. Licence: ${app.license}. `, manual),
    app.password ? h('p', passwordButton(name, app.password)) : '',
    ...app.guide.map(({ title, text }) =>
      h('section.stack', h('h2', title), blocks(text.replaceAll('{app}', name)))
    )
  );
}
