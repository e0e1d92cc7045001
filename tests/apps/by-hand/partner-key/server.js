const serve = require('./serve');
const jwt = require('jsonwebtoken');

function chatToken() {
  if (!process.env.HELPDESK_SECRET_KEY) return 'no chat';
  return jwt.sign({ visitor: 1 }, process.env.HELPDESK_SECRET_KEY);
}
serve({ '/': chatToken });
