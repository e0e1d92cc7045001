'use strict';
/**
 * Lets PGlite open a database that ood has moved to the site's data directory. It refuses the link that stands in its
 * place, so `lstatSync` follows the links to such databases, and no others.
 *
 * Use only old syntax here: this is for any version of Node.
 */
var fs = require('fs');

var real = { exists: fs.existsSync, lstat: fs.lstatSync, stat: fs.statSync };

fs.lstatSync = function lstatSync(name) {
  var status = real.lstat.apply(this, arguments);
  var isDatabase = status && status.isSymbolicLink() && typeof name === 'string' && real.exists(name + '/PG_VERSION');
  return isDatabase ? real.stat.apply(this, arguments) : status;
};
