// The fields of a form that describe an SMTP server.

import { h } from './dom.js';
import { field, textInput } from './ui.js';

const LOOPBACK = ['localhost', '127.0.0.1', '::1'];

/** @param {{ control: HTMLInputElement }} item */
const valueOf = (item) => item.control.value.trim();

/** @param {string} doc what an empty server means */
export function smtpFields(doc) {
  const server = field('smtp', 'Mail server', textInput('smtp.example.org:587'), doc);
  const user = field('user', 'User name', textInput(''));
  const secret = h('input', { type: 'password', autocomplete: 'new-password' });
  const password = field('password', 'Password', secret);
  const sender = field('sender', 'Sender', textInput('news@example.org'));
  /** Returns the parts that were filled in; a login may lack its server. */
  function values() {
    const [, host, port] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(valueOf(server)) ?? [];
    const smtp = {
      ...(host && { host }),
      ...(port && { port: Number(port) }),
      ...((valueOf(user) || secret.value) && { user: valueOf(user), password: secret.value }),
      ...(LOOPBACK.includes(host) && !valueOf(user) && { tls: 'none' }),
    };
    return {
      ...(Object.keys(smtp).length > 0 && { smtp }),
      ...(valueOf(sender) && { sender: valueOf(sender) }),
    };
  }
  return { server, login: [user, password], sender, values };
}
