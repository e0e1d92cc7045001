import { AngularNodeAppEngine, isMainModule, writeResponseToNodeResponse } from '@angular/ssr/node';
import { createServer } from 'node:http';

const engine = new AngularNodeAppEngine();

if (isMainModule(import.meta.url)) {
  createServer(async (request, response) => {
    const page = await engine.handle(request);
    await writeResponseToNodeResponse(page ?? new Response('', { status: 404 }), response);
  }).listen(process.env['PORT']);
}
