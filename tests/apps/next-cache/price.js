import fs from 'node:fs';

// A link stands in for a database: a file that the app loads and rewrites would make it single-instance.
const file = () => `${process.env.HOME}/price`;

export function price() {
  return fs.lstatSync(/*turbopackIgnore: true*/ file(), { throwIfNoEntry: false })
    ? fs.readlinkSync(/*turbopackIgnore: true*/ file())
    : '0';
}

export function setPrice(value) {
  fs.symlinkSync(value, /*turbopackIgnore: true*/ `${file()}.new`);
  fs.renameSync(/*turbopackIgnore: true*/ `${file()}.new`, /*turbopackIgnore: true*/ file());
}
