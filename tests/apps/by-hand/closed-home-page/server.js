const serve = require('./serve');

serve({
  '/': (response) => { response.statusCode = 503; return 'closed until spring'; },
  '/health': () => 'well',
});
