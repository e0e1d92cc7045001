// The pages of an app, and the tabs that group them.

import { lazy, rights } from './api.js';
import { attribute, h, show, text } from './dom.js';
import { appLink, count } from './format.js';
import { problemsOf } from './live.js';
import { overviewTab } from './tab-overview.js';
import { workersTab } from './tab-workers.js';

/**
 * @typedef {object} Page
 * @property {string} key the end of its address; people bookmark these, so they never change
 * @property {string} label
 * @property {Function} make
 * @property {'isAdmin' | 'mayDevelop' | 'mayUseShell'} [needs]
 * @property {string[]} [notFor] the types of app that don't have it
 * @property {boolean} [needsRecipe] whether only apps from the catalog have it
 */

/** @type {Record<string, Page[]>} */
const TABS = {
  Overview: [
    { key: '', label: 'Overview', make: overviewTab },
    {
      key: 'guide',
      label: 'Guide',
      make: lazy('./tab-guide.js', 'guideTab'),
      needs: 'isAdmin',
      needsRecipe: true,
    },
  ],
  Deployments: [
    {
      key: 'releases',
      label: 'All deployments',
      make: lazy('./tab-releases.js', 'releasesTab'),
      notFor: ['proxy'],
    },
    {
      key: 'plan',
      label: 'Plan',
      make: lazy('./tab-plan.js', 'planTab'),
      needs: 'mayDevelop',
      notFor: ['proxy'],
    },
    {
      key: 'clones',
      label: 'Clones and previews',
      make: lazy('./tab-clones.js', 'clonesTab'),
      notFor: ['proxy'],
    },
  ],
  Log: [{ key: 'log', label: 'Log', make: lazy('./tab-log.js', 'logTab') }],
  Diagnostics: [
    { key: 'deaths', label: 'Diagnostics', make: lazy('./tab-diagnostics.js', 'diagnosticsTab') },
  ],
  Files: [
    {
      key: 'files',
      label: 'Files',
      make: lazy('./tab-files.js', 'filesTab'),
      needs: 'mayUseShell',
      notFor: ['static', 'proxy'],
    },
    {
      key: 'command',
      label: 'Run a command',
      make: lazy('./tab-command.js', 'commandTab'),
      needs: 'mayUseShell',
      notFor: ['static', 'proxy'],
    },
  ],
  Resources: [
    { key: 'workers', label: 'Workers', make: workersTab, notFor: ['static'] },
    {
      key: 'jobs',
      label: 'Jobs',
      make: lazy('./tab-jobs.js', 'jobsTab'),
      notFor: ['static', 'proxy', 'job'],
    },
    {
      key: 'database',
      label: 'Databases',
      make: lazy('./tab-database.js', 'databaseTab'),
      needs: 'isAdmin',
      notFor: ['static', 'proxy'],
    },
    {
      key: 'storage',
      label: 'Disk space',
      make: lazy('./storage.js', 'storageTab'),
      needs: 'isAdmin',
    },
  ],
  Settings: [
    {
      key: 'settings',
      label: 'General',
      make: lazy('./tab-settings.js', 'settingsTab'),
      needs: 'mayDevelop',
    },
    {
      key: 'env',
      label: 'Environment',
      make: lazy('./tab-settings.js', 'environmentTab'),
      needs: 'mayDevelop',
      notFor: ['proxy'],
    },
    {
      key: 'domains',
      label: 'Domains',
      make: lazy('./tab-domains.js', 'domainsTab'),
      needs: 'isAdmin',
      notFor: ['worker', 'job'],
    },
    {
      key: 'all',
      label: 'All settings',
      make: lazy('./tab-settings.js', 'allSettings'),
      needs: 'isAdmin',
    },
    {
      key: 'changes',
      label: 'Changes',
      make: lazy('./settings-history.js', 'changesTab'),
      needs: 'mayDevelop',
    },
  ],
};
const PAGES = Object.values(TABS).flat();

/** @param {Page} page */
const mayOpen = ({ needs }) => !needs || rights[needs];

/**
 * Returns the page with this key if the user may open it, and otherwise the overview.
 * @param {string} key
 */
export const findPage = (key) =>
  PAGES.find((page) => page.key === key && mayOpen(page)) ?? PAGES[0];

/**
 * The row of tabs, and below it the pages of the current tab.
 * @param {string} name
 * @param {Page} current
 */
export function appNavigation(name, current) {
  const tabs = Object.entries(TABS).map(([label, pages]) => ({
    pages,
    link: h('a', { 'aria-current': pages.includes(current) && 'true' }, label),
  }));
  const siblings = tabs.find(({ pages }) => pages.includes(current))?.pages ?? [];
  const links = siblings.map((page) =>
    h('a', { href: appLink(name, page.key), 'aria-current': page === current && 'page' })
  );
  const counter = h('span.counter', { role: 'img' });
  tabs[0].link.append(counter);
  const tabRow = h(
    'nav.tabs',
    { 'aria-label': `Pages of ${name}` },
    tabs.map(({ link }) => link)
  );
  const sectionRow = h('nav.sections', { 'aria-label': 'Sections' }, links);
  return {
    nodes: [tabRow, sectionRow],
    /** @param {{ type: string, recipe?: string }} app */
    draw({ type, recipe }) {
      const isOffered = (/** @type {Page} */ page) =>
        mayOpen(page) && !page.notFor?.includes(type) && (recipe || !page.needsRecipe);
      for (const { pages, link } of tabs) {
        const first = pages.find(isOffered);
        show(attribute(link, 'href', appLink(name, first?.key)), first);
      }
      siblings.forEach((page, at) => {
        const label = page.key === 'workers' && type === 'proxy' ? 'Servers' : page.label;
        show(text(links[at], label), isOffered(page));
      });
      show(sectionRow, siblings.filter(isOffered).length > 1);
      const { length } = problemsOf(name).filter(({ silencedUntil }) => !silencedUntil);
      show(text(counter, length || ''), length);
      attribute(counter, 'aria-label', count(length, 'problem'));
    },
    /** Scrolls the current tab into view, on screens that are too narrow for all. */
    reveal() {
      for (const row of [tabRow, sectionRow]) {
        row.querySelector('[aria-current]').scrollIntoView({ block: 'nearest', inline: 'center' });
      }
    },
  };
}
