'use strict';
/**
 * Lets PGlite open a database that ood has moved to the site's data directory. It refuses the link that stands in its
 * place, so `lstatSync` follows the links to such databases, and no others.
 *
 * Use only old syntax here: this is for any version of Node.
 */
var fs = require('fs');

var lstatSync = fs.lstatSync;

fs.lstatSync = function (name) {
  var status = lstatSync.apply(this, arguments);
  var isDatabase = status && status.isSymbolicLink() && typeof name === 'string' && fs.existsSync(name + '/PG_VERSION');
  return isDatabase ? fs.statSync.apply(this, arguments) : status;
};
