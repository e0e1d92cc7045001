// The Domains page: an app's host names with the state of their certificates, and its redirects.

import { appPath } from './api.js';
import { watchConfig } from './app-config.js';
import { dialog } from './dialog.js';
import { attribute, h, show, text } from './dom.js';
import { hostOf, siteUrls } from './overview.js';
import { basicForm, saveSettings } from './tab-settings.js';
import { termsNotice } from './terms.js';
import { badge, button, customCell, field, grid, hostName, textInput, toast } from './ui.js';

/**
 * @typedef {[state: string, words: string, reason?: string]} Https
 * @typedef {{ host: string, name: string, url?: string, isAdded: boolean, note: string, https: Https }} Domain
 * @typedef {(edit: (domains: string[]) => string[], more?: object) => Promise<unknown>} ChangeDomains
 */

/**
 * @param {any} app its status
 * @param {string} host
 * @returns {Https}
 */
function httpsOf({ certificate, running }, host) {
  if (host.endsWith('.localhost')) return ['stopped', 'local name'];
  if (!running) return ['stopped', 'app is stopped'];
  if (!certificate) return ['stopped', 'off'];
  /** @type {string | undefined} */
  const trouble = certificate.trouble.find((/** @type {string} */ line) =>
    line.split(/[\s:,;]/).includes(host)
  );
  if (certificate.names.includes(host))
    return [trouble ? 'due' : 'valid', 'has a certificate', trouble];
  return [trouble ? 'missing' : 'stopped', 'no certificate', trouble];
}

/**
 * @param {any} app its status
 * @param {{ domains: string[], redirects: Record<string, { to: string }> }} settings
 * @returns {Domain[]}
 */
function domainsOf(app, { domains, redirects }) {
  const urls = new Map(siteUrls(app).map((url) => [hostOf(url), url]));
  urls.delete('127.0.0.1');
  const own = app.name.includes('.') ? [app.name] : [];
  return [...new Set([...own, ...domains, ...urls.keys()])].map((host) => {
    const target = redirects[host]?.to;
    const isAdded = domains.includes(host) || (Boolean(target) && !own.includes(host));
    const name = app.unicodeHosts[host] ?? host;
    const origin = target ? `redirects to ${target}` : !isAdded && "from the app's name";
    const note = [name !== host && host, origin].filter(Boolean).join(', ');
    return { host, name, url: urls.get(host), isAdded, note, https: httpsOf(app, host) };
  });
}

/** @param {ChangeDomains} change */
function addDialog(change) {
  const domain = field(
    'domains',
    'Domain',
    textInput('www.example.com'),
    'Point its A or AAAA record at this server, so that ood can obtain a certificate.'
  );
  const typed = () => domain.control.value.trim().toLowerCase();
  dialog({
    title: 'Add a domain',
    ok: 'Add',
    fields: [domain],
    allowed: typed,
    async submit() {
      await change((domains) => [...new Set([...domains, typed()])]);
      toast(`${typed()} added`);
    },
  });
}

/**
 * @param {ChangeDomains} change
 * @param {Domain} domain
 */
function removeDialog(change, { host, name }) {
  dialog({
    title: `Remove ${name}?`,
    ok: 'Remove',
    tone: 'danger',
    body: h(
      'p',
      'Links to this domain may stop working: it no longer serves or redirects. Its DNS records are not changed.'
    ),
    async submit() {
      await change((domains) => domains.filter((other) => other !== host), {
        [`redirects.${host}`]: null,
      });
      toast(`${name} removed`);
    },
  });
}

const hostCell = customCell(() => {
  const link = h('a', { target: '_blank', rel: 'noopener noreferrer' });
  const remark = h('small');
  const update = (/** @type {Domain} */ { name, url, note }) => {
    if (link.textContent !== name) link.replaceChildren(h('span', hostName(name)));
    attribute(link, 'href', url);
    text(remark, note);
  };
  return [[link, remark], update];
});

const httpsCell = customCell(() => {
  const shown = badge('stopped');
  const remark = h('small.reason');
  const update = (/** @type {Domain} */ { https: [state, words, reason = ''] }) => {
    shown.set(state, words);
    text(remark, reason);
  };
  return [[shown.node, remark], update];
});

/** @param {ChangeDomains} change */
const removeCell = (change) =>
  customCell((/** @type {Domain} */ domain) => {
    const remove = button('Remove', () => removeDialog(change, domain), { class: 'btn danger' });
    const update = (/** @type {Domain} */ current) => {
      domain = current;
      attribute(show(remove, domain.isAdded), 'aria-label', `Remove ${domain.name}`);
    };
    return [[remove], update];
  });

/**
 * @param {HTMLElement} root
 * @param {string} name
 */
export async function domainsTab(root, name) {
  /** @type {any} */
  const config = await watchConfig(name);
  /** @type {ChangeDomains} */
  const change = (edit, more) => {
    const { domains } = config.values;
    return saveSettings(appPath(name), {
      domains: edit(domains),
      ...more,
      ifUnchanged: { domains },
    });
  };
  const columns = [
    ['Domain', 'name', hostCell],
    ['HTTPS', 'whole', httpsCell],
    ['', 'acts', removeCell(change)],
  ];
  const table = grid('Domains', '', columns, (/** @type {Domain} */ { host }) => host);
  const add = button('Add domain', () => addDialog(change), { picture: 'plus' });
  const terms = termsNotice();
  root.append(terms.node, h('div.heading', h('h2', 'Domains'), h('div.actions', add)), table.node);
  const redirects = await basicForm(root, name, 'redirects').catch((problem) => {
    config.close();
    throw problem;
  });
  return {
    /** @param {any} app its status */
    draw(app) {
      if (app.certificate?.needsTerms) terms.draw();
      else show(terms.node, false);
      table.update(domainsOf(app, config.values));
    },
    close() {
      config.close();
      redirects.close();
    },
  };
}
