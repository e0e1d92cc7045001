// Copied into each app: answers with the JSON of a route's result.
module.exports = (routes) => require('node:http').createServer(async (request, response) => {
  try {
    const route = { '/': () => 'home', ...routes }[request.url];
    if (route) response.end(JSON.stringify(await route(response)));
    else response.writeHead(404).end();
  } catch (error) {
    console.error(error);
    response.writeHead(500).end(error.message);
  }
}).listen(process.env.PORT);
