// The dialog that deletes an app.

import { appPath, request } from './api.js';
import { dialog } from './dialog.js';
import { h } from './dom.js';
import { originalOf } from './live.js';
import { checkField, field, textInput, toast } from './ui.js';

/** @param {any} app its status */
export function deleteDialog(app) {
  const { name } = app;
  const confirmation = field('name', `Type ${name} to confirm`, textInput());
  const purge = checkField(
    'purge',
    'Also remove its releases, data and logs',
    Boolean(originalOf(app)), // a clone's data is a copy
    "This includes its databases. ood takes no snapshot, so it can't be undone."
  );
  const erase = checkField('erase', 'Also erase its backups', false, "This can't be undone.");
  dialog({
    title: `Delete ${name}?`,
    ok: 'Delete',
    tone: 'danger',
    fields: [confirmation, purge, erase],
    body: h(
      'p',
      'This stops the app and removes its settings. The files in its directory are kept. So are its releases, data, databases and logs, unless you remove them too: add it again under this name to get them back, with its access rules.'
    ),
    allowed: () => confirmation.control.value === name,
    async submit() {
      if (erase.control.checked) {
        await (await import('./erasure.js')).erase(name, purge.control.checked);
        return;
      }
      await request('DELETE', `${appPath(name)}${purge.control.checked ? '?purge=true' : ''}`);
      toast(`${name} deleted`);
      location.hash = '#/';
    },
  });
}
