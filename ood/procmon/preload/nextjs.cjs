'use strict';
/**
 * Preloaded into Next.js apps: makes invalidations (`revalidatePath`, `revalidateTag`, `res.revalidate`) reach all
 * workers, and outlast them.
 *
 * Next.js keeps pages on the disk, but what has been invalidated only in memory. Here each invalidated tag gets a file
 * in Next's cache directory, which is read at each lookup, so the very next request sees it in any worker. An app with
 * a cache handler of its own never creates Next's, and nothing changes for it.
 *
 * Use only syntax that Node 10 knows: old versions of Next.js load this, too.
 */
const fs = require('fs');
const Module = require('module');
const path = require('path');
const { ignore } = require('./files.cjs');

const CACHE_MODULES = '/next/dist/server/lib/incremental-cache/';
const DIRECTORY = 'ood-invalidations';
const HANDLERS = Symbol.for('@next/cache-handlers');
/** Maximum number of remembered file names; hashing a name takes longer than looking for its file. */
const MAX_FILES = 1000;
/** On a cache: whether its request comes from `res.revalidate`. */
const kOnDemand = Symbol('ood.onDemand');

/** Values by name, shared by all processes of a build. */
class Invalidations {
  constructor() {
    this.directory = null;
    this.unsaved = new Map();
    this.files = new Map();
    this.found = null; // the result of `exists`, until the running code yields
  }

  open(serverDistDir) {
    if (this.directory !== null || !serverDistDir) return;
    this.directory = path.join(serverDistDir, '..', 'cache', DIRECTORY);
    ignore(path.dirname(serverDistDir));
  }

  file(name) {
    if (!this.files.has(name)) {
      if (this.files.size >= MAX_FILES) this.files.clear();
      this.files.set(name, `${this.directory}/${require('crypto').createHash('sha256').update(name).digest('hex')}`);
    }
    return this.files.get(name);
  }

  /** Whether anything was ever invalidated. Next.js looks up all tags of a page in a row, and one check serves them. */
  exists() {
    if (this.found === null) {
      this.found = fs.existsSync(this.directory);
      Promise.resolve().then(() => {
        this.found = null;
      });
    }
    return this.found;
  }

  get(name) {
    if (this.directory === null || this.unsaved.has(name) || !this.exists()) return this.unsaved.get(name);
    const file = this.file(name);
    try {
      return fs.existsSync(file) ? JSON.parse(fs.readFileSync(file, 'utf8')) : undefined;
    } catch (error) {
      return undefined; // it was removed with the cache, or a power failure has left it empty
    }
  }

  set(name, value) {
    this.found = null;
    if (this.directory !== null && this.save(name, value)) this.unsaved.delete(name);
    else this.unsaved.set(name, value);
  }

  save(name, value) {
    const partial = `${this.directory}/.${process.pid}`;
    try {
      fs.mkdirSync(this.directory, { recursive: true });
      fs.writeFileSync(partial, JSON.stringify(value));
      fs.renameSync(partial, this.file(name));
      return true;
    } catch (error) {
      if (this.unsaved.size === 0) console.error(`ood: invalidations reach only this worker: ${error.message}`);
      return false;
    }
  }
}

const invalidations = new Invalidations();
/** Whether Next.js looks tags up in a Map, as it does since 15.2, also for `use cache`. */
let sharesTags = false;

/** Keep the entries of Next's Map of tags in files. Their form differs between versions. */
function shareTags({ tagsManifest }) {
  if (!(tagsManifest instanceof Map)) return;
  sharesTags = true;
  // `has` stays false: Next.js 15 uses it to skip all invalidations of a tag but the first.
  tagsManifest.get = (tag) => invalidations.get(`tag ${tag}`);
  tagsManifest.set = (tag, value) => {
    invalidations.set(`tag ${tag}`, value);
    return tagsManifest;
  };
}

/** Return the tags of a cached page or of a cached `fetch`. */
function tagsOf({ value }, context) {
  const header = value && value.headers && value.headers['x-next-cache-tags'];
  if (typeof header === 'string') return header.split(',');
  return value && value.kind === 'FETCH' && context ? [...(context.tags || []), ...(context.softTags || [])] : [];
}

/** Return Next's cache handler, extended to miss entries that any worker has invalidated. */
function sharedCache(FileSystemCache) {
  return class SharedCache extends FileSystemCache {
    constructor(context) {
      super(context);
      if (!context.dev) invalidations.open(context.serverDistDir);
      this[kOnDemand] = Boolean(context._requestHeaders && context._requestHeaders['x-prerender-revalidate']);
    }

    async get(key, context, ...rest) {
      const entry = await super.get(key, context, ...rest);
      if (!entry) return entry;
      const names = [`page ${key}`, ...(sharesTags ? [] : tagsOf(entry, context).map((tag) => `time ${tag}`))];
      return names.some((name) => invalidations.get(name) > entry.lastModified) ? null : entry;
    }

    set(key, data, ...rest) {
      // Other workers have the old page in their memory.
      if (this[kOnDemand] && !(data && data.kind === 'FETCH')) invalidations.set(`page ${key}`, Date.now() - 1);
      return super.set(key, data, ...rest);
    }

    revalidateTag(tags, ...rest) {
      if (!sharesTags) for (const tag of [].concat(tags)) invalidations.set(`time ${tag}`, Date.now());
      return super.revalidateTag(tags, ...rest);
    }
  };
}

function shareCache(module) {
  if (typeof module.exports.default !== 'function') return;
  const SharedCache = sharedCache(module.exports.default);
  module.exports = { __esModule: true, default: SharedCache };
  // Routes have bundled copies of the handler, unless they find one here.
  if (global[HANDLERS] === undefined) global[HANDLERS] = { FetchCache: SharedCache };
}

const { load } = Module.prototype;
Module.prototype.load = function loadSharing(filename) {
  const result = Reflect.apply(load, this, arguments);
  if (filename.endsWith(`${CACHE_MODULES}tags-manifest.external.js`)) shareTags(this.exports);
  else if (filename.endsWith(`${CACHE_MODULES}file-system-cache.js`)) shareCache(this);
  return result;
};
