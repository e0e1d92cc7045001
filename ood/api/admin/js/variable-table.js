// The table of the environment variables that an app reads.

import { appPath, request, streamJson } from './api.js';
import { h, show, text } from './dom.js';
import { reloadOn } from './live.js';
import { customCell, grid } from './ui.js';

/**
 * @typedef {Record<'name' | 'default' | 'example' | 'comment' | 'evidence' | 'setBy', string>} Row
 * @typedef {Record<string, { variables?: Row[] }>} Plans by app
 */

const TITLE = 'Variables that the app reads';

/** @param {Row} row */
function stateOf({ setBy, default: fallback, example }) {
  if (setBy) return `set (${setBy})`;
  if (fallback) return `default: ${fallback}`;
  return /[^*]/.test(example) ? `not set (example: ${example})` : 'not set';
}

/**
 * @param {Row[]} rows
 * @param {unknown[][]} more further columns
 */
function tableOf(rows, ...more) {
  /** @type {(row: Row) => unknown[][]} */
  const about = ({ name, comment }) => [[h('code', name), comment && h('p.doc', comment)]];
  const columns = [
    ['Variable', 'source', customCell(about)],
    ['Status', 'source', stateOf],
    ['Found in', 'source', (/** @type {Row} */ row) => row.evidence],
    ...more,
  ];
  const table = grid(TITLE, 'variables', columns, (/** @type {Row} */ row) => row.name);
  table.update(rows);
  return table.node;
}

/**
 * An existing app's table, which follows its settings.
 * @param {string} app
 */
export function appVariables(app) {
  const node = h('section.stack', { hidden: true });
  async function load() {
    // The editor works without the table, as when the app's server is down.
    const { variables = [] } = await request('GET', appPath(app, 'variables')).catch(() => ({}));
    node.replaceChildren(h('h2', TITLE), tableOf(variables));
    show(node, variables.length);
  }
  void load();
  return { node, close: reloadOn('configured', app, load) };
}

/**
 * A new app's table, with a field for each variable.
 * @param {HTMLElement} status shows the steps of a dry run
 */
export function variableForm(status) {
  const node = h('section.stack', { hidden: true, tabindex: '-1', 'aria-label': TITLE });
  /** @type {Map<string, string>} */
  const typed = new Map();

  /** @param {Row} row */
  function input({ name }) {
    const field = h('textarea.code', {
      rows: 1,
      autocomplete: 'off',
      spellcheck: 'false',
      'aria-label': `Value for ${name}`,
      value: typed.get(name) ?? '',
      oninput: () =>
        field.value.trim() ? typed.set(name, field.value.trim()) : typed.delete(name),
    });
    return [[field]];
  }

  /** @param {Plans} plans */
  function draw(plans) {
    const rows = Object.values(plans)
      .flatMap((plan) => plan.variables ?? [])
      .filter((row, at, all) => all.findIndex(({ name }) => name === row.name) === at);
    node.replaceChildren(
      h('h2', TITLE),
      h('p.doc', 'Most are optional. Fill in those that you know, then choose Install and start.'),
      tableOf(rows, ['Value', 'whole', customCell(input)])
    );
    show(node, rows.length);
    return rows;
  }

  return {
    node,
    draw,
    get: () => Object.fromEntries(typed),
    reset() {
      typed.clear();
      show(node, false);
    },
    /**
     * Shows the table once; returns whether to wait, because a variable has no value or default.
     * Errors and questions are left to the installation.
     * @param {string} app
     * @param {{ source?: string, answers: object }} order
     */
    async offer(app, order) {
      if (!node.hidden || !order.source || order.source.startsWith('app:')) return false;
      /** @type {{ step?: string, result?: { plans: Plans } }} */
      let last = {};
      /** @param {(typeof last)[]} events */
      const follow = (events) => {
        last = events.at(-1) ?? last;
        text(status, last.step ?? '');
      };
      const unasked = { ...order, answers: { ...order.answers, database: 'none' } };
      await streamJson('POST', appPath(app, 'first-plan'), unasked, undefined, follow);
      text(status, '');
      const rows = draw(last.result?.plans ?? {});
      const waits = rows.some((row) => !row.setBy && !row.default);
      if (waits) node.focus();
      return waits;
    },
  };
}
