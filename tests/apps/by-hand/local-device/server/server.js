require('node:http').createServer((request, response) => {
  response.writeHead(request.url === '/api/parcels' ? 200 : 404).end('[]');
}).listen(process.env.PORT || 3000);
