// Reads the `command` field of a remedy. No DOM, no requests.
//
// ood quotes every value in that field, so an app can't add a word to it. Prose has no such
// guarantee, and must never get here. A command is understood completely or not at all.

/**
 * @typedef {{ app?: string, changes: [string, string | null][] }} SettingsChange
 * @typedef {object} Offer the page's equivalent of a command
 * @property {string} label
 * @property {string} [href]
 * @property {(next?: () => unknown) => unknown} [open]
 * @property {boolean} [continues] whether `open` calls `next` after it has succeeded
 */

/** A separator, or a word as Python's shlex.quote writes it. */
const TOKEN = / *(?:(&&|;)|((?:[\w@%+=:,./-]|'[^']*'|"'")+))/gy;
/** Masked values, and characters with which a value could look like another. */
const MISLEADING = /\*\*\*|\(another app\)|[\p{Cc}\p{Bidi_Control}]/u;

/** @param {string} word */
export const isPlaceholder = (word) => /^\/?[A-Z]+$/.test(word);

/**
 * Returns the arguments of each ood command in a sequence; nothing if it has anything else.
 * @param {string} command
 */
export function splitCommands(command) {
  const tokens = [...command.matchAll(TOKEN)];
  if (MISLEADING.test(command) || tokens.map(([token]) => token).join('') !== command) return [];
  /** @type {string[][]} */
  const steps = [[]];
  for (const [, separator, word] of tokens) {
    if (separator) steps.push([]);
    else steps.at(-1)?.push(word.replace(/'[^']*'|"'"/g, (quoted) => quoted.slice(1, -1)));
  }
  const plain = steps.map((words) => (words[0] === 'sudo' ? words.slice(1) : words));
  return plain.every(([program]) => program === 'ood') ? plain.map((words) => words.slice(1)) : [];
}

/**
 * Returns the values for the capitals in a form such as "deploy|update APP", if `words` fit it.
 * A star is any word, even a placeholder.
 * @param {string} form
 * @param {string[]} words
 * @returns {Record<string, string> | null}
 */
export function matchForm(form, words) {
  const pairs = form.split(' ').map((part, at) => [part, words[at]]);
  const fits =
    pairs.length === words.length &&
    pairs.every(([part, word]) =>
      isPlaceholder(part)
        ? !word.startsWith('-') && !isPlaceholder(word)
        : part === '*' || part.split('|').includes(word)
    );
  return fits ? Object.fromEntries(pairs.filter(([part]) => isPlaceholder(part))) : null;
}

/**
 * @param {string[]} words
 * @returns {SettingsChange | null} what `ood config` would change; a null value resets a setting
 */
export function settingsChange([verb, ...rest]) {
  if (verb !== 'config') return null;
  const app = ['-a', '--app'].includes(rest[0]) ? rest.splice(0, 2)[1] : undefined;
  /** @type {SettingsChange['changes']} */
  const changes = [];
  while (rest.length) {
    const [option, key] = rest.splice(0, 2);
    const value = option === '--unset' ? null : rest.shift();
    if (!['-s', '--set', '--unset'].includes(option) || !key || value === undefined) return null;
    changes.push([key, value]);
  }
  return changes.length ? { app, changes } : null;
}

/**
 * Returns the values for the Deploy dialog, if the command is a deployment that it can do.
 * @param {string[]} words
 */
export function deploymentOrder([verb, app, ...rest]) {
  if (!['deploy', 'update'].includes(verb)) return null;
  const source = rest[0]?.startsWith('-') ? undefined : rest.shift();
  const ref = rest[0] === '--ref' ? rest.splice(0, 2)[1] : undefined;
  if (!rest.every((word) => ['--build', '--fresh'].includes(word))) return null;
  return { app, source, ref, build: rest.includes('--build'), fresh: rest.includes('--fresh') };
}
