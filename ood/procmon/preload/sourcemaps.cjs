'use strict';
/**
 * Looks positions up in an app's source maps. This is a program of its own, which never runs inside a worker; see
 * ood/diagnostics/locations.py.
 *
 * Input, as JSON: the directories to which bundlers' paths may be relative, and frames ordered by file. Output: for
 * each frame the original one, or null.
 */
const fs = require('fs');
const { SourceMap } = require('module');
const path = require('path');
const { unescape } = require('querystring');

/** @typedef {{function: string, file: string, line: number, column: number}} Frame */

/** Parsing a larger file would take more memory than a small server can spare. */
const FILE_BYTES_MAX = 32 << 20;
/** Longer names of functions aren't a minifier's. */
const MINIFIED_LENGTH_MAX = 2;
const MAP_COMMENT = '//# sourceMappingURL=';
const BUNDLER_PREFIX = /^(?:[\w-]+:\/\/(?:@[^/]+\/)?[^/]*\/(?:\[project\]\/)?|\[project\]\/)/;
const DEFINITION =
  /\bfunction[\s*]+([\w$]+)|([\w$]+)\s*=\s*(?:async\s*)?(?:function\b|(?:\([^()]*\)[^=;]*|[\w$]+\s*)=>)/;
/** Longer lines aren't written by hand, and are slow to search. */
const LINE_LENGTH_MAX = 500;

/** @param {string} file */
function read(file) {
  const status = fs.statSync(file);
  if (!status.isFile() || status.size > FILE_BYTES_MAX)
    throw new Error(`${file} is not a file of usable size`);
  return fs.readFileSync(file, 'utf8');
}

/** A generated file with its source map. */
class Bundle {
  /**
   * @param {string} file
   * @param {string[]} roots
   */
  constructor(file, roots) {
    const code = read(file);
    const comment = code.lastIndexOf(MAP_COMMENT);
    const url = comment < 0 ? '' : code.slice(comment + MAP_COMMENT.length).split(/\s/, 1)[0];
    const isInline = url.startsWith('data:');
    const mapFile =
      url && !isInline ? path.resolve(path.dirname(file), unescape(url)) : `${file}.map`;
    const map = JSON.parse(
      isInline ? Buffer.from(url.split(',')[1], 'base64').toString() : read(mapFile)
    );
    this.roots = roots;
    this.directory = path.dirname(mapFile);
    this.lines = code.split('\n');
    /** @type {{offset: {line: number, column: number}, map: any, parsed?: SourceMap}[]} */
    this.sections = (map.sections || [{ offset: { line: 0, column: 0 }, map }]).reverse();
  }

  /**
   * Return the origin of a position; all numbers count from 0. Of an index map, only one section is parsed.
   * @param {number} line
   * @param {number} column
   */
  find(line, column) {
    const section = this.sections.find(
      ({ offset }) => (offset.line - line || offset.column - column) <= 0
    );
    if (!section) return null;
    const { offset, map } = section;
    section.parsed = section.parsed || new SourceMap(map);
    const row = line - offset.line;
    const entry = /** @type {any} */ (
      section.parsed.findEntry(row, row === 0 ? column - offset.column : column)
    );
    if (!entry.originalSource || entry.generatedLine !== row) return null;
    const content = (map.sourcesContent || [])[map.sources.indexOf(entry.originalSource)] || '';
    const text = content.split('\n', entry.originalLine + 1)[entry.originalLine] || '';
    const defined = DEFINITION.exec(text.slice(0, LINE_LENGTH_MAX));
    return { entry, root: map.sourceRoot || '', defined: defined ? defined[1] || defined[2] : '' };
  }

  /**
   * Return a source's absolute path; it stays relative for a module that the bundler has made up.
   * @param {string} root
   * @param {string} source
   */
  pathOf(root, source) {
    const name = unescape(source.replace(/^file:\/\/|\?.*/g, ''));
    if (!BUNDLER_PREFIX.test(name))
      return path.resolve(this.directory, root === '/' ? '' : root, name);
    const relative = path.normalize(name.replace(BUNDLER_PREFIX, ''));
    const files = path.extname(relative)
      ? this.roots.map((top) => path.resolve(top, relative))
      : [];
    return files.find((file) => fs.existsSync(file)) || relative;
  }

  /**
   * Return the original name of a minified function, from its last declaration before a position in it.
   * @param {string} name
   * @param {Frame} frame
   */
  declaredName(name, frame) {
    const at = this.lines[frame.line - 1].lastIndexOf(`function ${name}(`, frame.column);
    const found = at < 0 ? null : this.find(frame.line - 1, at + 'function '.length);
    return found ? found.defined : '';
  }

  /**
   * @param {Frame} frame
   * @returns {Frame | null}
   */
  original(frame) {
    const found = this.find(frame.line - 1, Math.max(frame.column - 1, 0));
    if (!found) return null;
    const name = frame.function.replace(/.*\./, '');
    const restored =
      name.length > MINIFIED_LENGTH_MAX ? '' : found.defined || this.declaredName(name, frame);
    return {
      function: restored || frame.function,
      file: this.pathOf(found.root, found.entry.originalSource),
      line: found.entry.originalLine + 1,
      column: found.entry.originalColumn + 1,
    };
  }
}

/**
 * @param {string[]} roots
 * @param {Frame[]} frames
 */
function resolve(roots, frames) {
  /** @type {Bundle | null} */
  let bundle = null;
  return frames.map((frame, index) => {
    try {
      if (index === 0 || frame.file !== frames[index - 1].file) {
        bundle = null;
        bundle = new Bundle(frame.file, roots);
      }
      return bundle && bundle.original(frame);
    } catch {
      return null; // the map is missing or invalid
    }
  });
}

if (require.main === module) {
  const { roots, frames } = JSON.parse(fs.readFileSync(0, 'utf8'));
  process.stdout.write(JSON.stringify(resolve(roots, frames)));
}
