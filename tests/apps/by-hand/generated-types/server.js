const serve = require('./serve');

// As NestJS does for a GraphQL schema.
require('node:fs').writeFileSync('src/types.ts', 'export type Order = { item: string };\n');
serve({});
