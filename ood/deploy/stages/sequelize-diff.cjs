// Prints the SQL that makes the tables match the Sequelize models in the given files.
// Sequelize has no dry run, so every query that isn't a read is printed instead of sent.
'use strict';

const { createRequire } = require('module');
const { resolve } = require('path');

const { Sequelize } = createRequire(resolve('package.json'))('sequelize');
/** @type {any[]} */
const connections = [];
/** @type {string[]} */
const statements = [];

/**
 * One spelling for the common types; undefined for others, which aren't compared.
 * @param {unknown} type
 */
function spelling(type) {
  const text = String(type)
    .toLowerCase()
    .replace('character varying', 'varchar')
    .replace('tinyint(1)', 'boolean')
    .replace('numeric', 'decimal')
    .replace(/^(double|real)/, 'float');
  return (/^(varchar\(\d+\)|text|(big)?int|boolean|decimal|float)/.exec(text) || [])[0];
}

/** @param {any} connection */
function recordChanges(connection) {
  const query = connection.query.bind(connection);
  connection.options.logging = false;
  connection.query = async (/** @type {any} */ sql, /** @type {any} */ options) => {
    const text = sql.query || sql;
    if (/^SHOW INDEX/.test(text)) return query(sql, options).catch(() => []); // of a new table
    if (/^\s*(SELECT|SHOW|WITH ranges)\b/i.test(text)) return query(sql, options);
    statements.push(text);
    return [];
  };
  connections.push(connection);
}

/** @type {(schema: any, model: any) => Promise<void>} */
async function compareColumns(schema, model) {
  const table = model.getTableName();
  const columns = await schema.describeTable(table).catch((/** @type {Error} */ error) => {
    if (!/No description found/.test(error.message)) throw error;
  });
  if (!columns) return;
  for (const attribute of Object.values(model.tableAttributes)) {
    const { field, type, defaultValue, primaryKey } = attribute;
    const column = columns[field];
    delete columns[field];
    if (!column) {
      await schema.addColumn(table, field, { ...attribute });
      continue;
    }
    const [before, after] = [column.type, type].map(spelling);
    const allowNull = attribute.allowNull !== false;
    if ((before && after && before !== after) || (!primaryKey && allowNull !== column.allowNull))
      await schema.changeColumn(table, field, { type, allowNull, defaultValue });
  }
  for (const field of Object.keys(columns)) await schema.removeColumn(table, field);
}

async function main() {
  Sequelize.afterInit(recordChanges);
  for (const file of process.argv.slice(1)) await import(resolve(file));
  if (!connections.length) throw new Error('the models have no connection');
  for (const connection of connections) {
    // With cyclic references, the connection's own sync() would redefine every column.
    const manager = connection.modelManager;
    const sorted =
      manager.getModelsTopoSortedByForeignKey && manager.getModelsTopoSortedByForeignKey();
    for (const model of sorted ? sorted.reverse() : manager.models) {
      await model.sync({ force: false, alter: false, hooks: false });
      await compareColumns(connection.getQueryInterface(), model);
    }
  }
  // An index may be on a new column.
  const indexes = statements.filter((sql) => /\b(CREATE|ADD) (\w+ )?INDEX /.test(sql));
  const ordered = [...statements.filter((sql) => !indexes.includes(sql)), ...indexes];
  process.stdout.write(`\n${ordered.join(';\n')}`, () => process.exit());
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
