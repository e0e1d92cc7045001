// The cards of the well-known apps in the view that adds an app.

import { request } from './api.js';
import { h, show } from './dom.js';
import { bytes } from './format.js';

/**
 * @typedef {object} CatalogApp
 * @property {string} source
 * @property {string} title
 * @property {string} description
 * @property {string} database
 * @property {number} memoryBytes
 * @property {number} installMemoryBytes
 * @property {boolean} fits
 * @property {string} website
 * @property {string} license
 * @property {string} password
 * @property {{ title: string, text: string }[]} guide
 */

/**
 * @param {CatalogApp} app
 * @param {(source: string) => void} choose
 */
function card(app, choose) {
  const memory = `${bytes(app.memoryBytes)} of memory (${bytes(app.installMemoryBytes)} to install)`;
  const needs = [memory, app.database].filter(Boolean).join(', ');
  return h(
    'button.card',
    { type: 'button', value: app.source, onclick: () => choose(app.source) },
    h('strong', app.title),
    h('span', app.description),
    h('span.doc', needs),
    h('span.doc', `Licence: ${app.license}`),
    !app.fits && h('span.error', 'Too little memory is available.')
  );
}

/**
 * Return the section with the cards. It stays hidden if they can't be loaded.
 *
 * @param {(source: string) => void} choose
 */
export function catalogView(choose) {
  const cards = h('div.catalog');
  const node = h(
    'section.stack',
    { hidden: true, 'aria-label': 'Well-known apps' },
    h('h2', 'Well-known apps'),
    h('p.doc', 'Choose one as the source. It stays private until you publish it.'),
    cards
  );
  request('GET', '/catalog').then(
    (/** @type {{apps: CatalogApp[]}} */ { apps }) => {
      cards.append(...apps.map((app) => card(app, choose)));
      show(node, true);
    },
    () => show(node, false)
  );
  return node;
}
