// Rewords ood's sentences for the page, and for users without a shell. It never creates a control.

/** The list tells "ood restart" from "ood restarts". A test compares it with the command line's. */
const COMMAND_NAMES = `
  apply audit backup cache catalog cert chown clone cluster completion config cron database delete deploy
  dismiss doctor env export help import init install lb log mail maintenance monit move nginx node notify
  password plan preview private problems profile publish releases rename report restart restore
  rollback rotate-secrets run scale shell signal snapshots ssh-key standby start status stop takeover token
  traffic update usage user web why worker`;
const START = `(?:sudo |as root: |ood (?:${COMMAND_NAMES.trim().replace(/\s+/g, '|')})\\b)`;
/** A command that is suggested, up to the punctuation that ends it. */
const SUGGESTION = new RegExp(
  `(?:\\b(?:[Ss]ee|[Rr]un):? |(?<=^|: |\\()|\\b(?=sudo |as root: ))` +
    `((?:echo [^|]*\\| )?${START}(?:'[^']*'|\\([^)]*\\)|(?![;,.:] |\\.$)[^)\\n])*)`,
  'gm'
);

/** How to type what the words before it say. A test holds messages to these forms. */
const ASIDE = / \((?:(?:[a-z ]+ )?--[a-z]|ood password )[^()]*\)/g;
/** The end of a remedy, or all of it, that only the command line can follow. */
const SHELL_ONLY = /(?:^|; |, or )(?:(?!; |, or ).)*\b(?:add|omit|use|with) --[a-z].*/;

/** @type {[RegExp, string][]} */
const FOR_ALL = [
  [/^ood help ([\w-]+)$/, 'see "$1" in the manual'],
  [/^ood log \S+$/, 'see the Log tab'],
  [/^ood (why|traffic) \S+$/, 'see the Diagnostics tab'],
  [/^ood status \S+$/, 'see the Overview tab'],
  [/^ood (audit|plan|releases|snapshots) \S+$/, 'see the Deployments tab'],
];
/** @type {[RegExp, string][]} */
const FOR_DEVELOPERS = [
  [/^ood (deploy|update) \S+$/, 'use Deploy'],
  [/^ood (deploy|update) \S+ --fresh$/, 'use Deploy, and build without caches'],
  [/^ood restart \S+$/, 'use Restart'],
  [/^ood rollback \S+( \w\S*)?$/, 'use Roll back'],
  [/^ood config -a \S+ -s env\.(\w+) VALUE$/, 'set $1 under Settings'],
];
/** @type {[RegExp, string][]} */
const FOR_ADMINISTRATORS = [
  [/^ood deploy \S+ --on-push$/, 'see Webhook under Settings'],
  [/^ood config -a \S+$/, 'see All settings'],
  [/^ood config -a \S+ --unset (\S+)$/, 'reset $1 under All settings'],
];

/** Undefined in a report, which has no user. */
const pageAccess = () => document.documentElement.dataset.access;
export const hasShell = () => !['develop', 'read'].includes(pageAccess() ?? '');

/**
 * Says where the page does what a command does, or else whom to ask; nothing to a user with a shell.
 * @param {string} command
 */
export function inWords(command) {
  const known = [...FOR_ALL, ...(pageAccess() === 'read' ? [] : FOR_DEVELOPERS)];
  if (hasShell()) known.push(...FOR_ADMINISTRATORS);
  const steps = command.split(' && ').map((step) => {
    const found = known.find(([form]) => form.test(step));
    return found && step.replace(...found);
  });
  return steps.every(Boolean) ? steps.join(', then ') : hasShell() ? '' : 'ask an administrator';
}

/**
 * Returns one of ood's sentences with only the commands that the user needs, and can run.
 * @param {string} sentence
 */
export const forRole = (sentence) =>
  pageAccess()
    ? sentence.replace(ASIDE, '').replace(SUGGESTION, (all, command) => inWords(command) || all)
    : sentence;

/** @param {string} advice the text of a remedy; the result may be empty */
export const forPage = (advice) => forRole(advice).replace(SHELL_ONLY, '');
