'use strict';
/**
 * Tells a process's data files from its logs, caches and uploads, by the order in which it reads and writes them.
 * `ood/procmon/core/fileuse.py` describes the reports.
 *
 * Use only syntax that Node 6 knows.
 */
const path = require('path');

/** Files to remember from the startup, and again from later on: about 1 MB each. */
const FILES_MAX = 4000;
/** Time in which the write that follows a cache miss is expected. */
const FILL_MILLISECONDS = 5000;
/** Time after opening a log in which a rotator updates its list of logs. */
const ROTATION_MILLISECONDS = 1000;
/** Logs that are rotated at once: usually one for each level. */
const LOGS_MAX = 16;

/**
 * @typedef {object} History
 * @property {boolean} early whether the process first used the file during startup
 * @property {boolean} loaded whether it has read content that it may now hold in memory
 * @property {boolean} wanted whether it has tried to read the file, rather than just checked for it
 * @property {boolean} written
 * @property {boolean} output whether it wrote the file without regard to earlier content
 * @property {boolean} moved whether it has renamed the file, as for a backup
 * @property {number} misses failed lookups that no write has followed yet
 * @property {number} missedAt time of the last one; 0 if there was none
 */

/**
 * Add an entry, and drop the oldest quarter beyond `limit`: a Map is slow to find its first key after deletions.
 * @template T
 * @param {Map<string, T>} map
 * @param {string} key
 * @param {T} value
 * @param {number} limit
 */
function remember(map, key, value, limit) {
  map.set(key, value);
  if (map.size <= limit) return;
  for (const old of Array.from(map.keys()).slice(0, limit / 4)) map.delete(old);
}

class FileUse {
  /**
   * @param {(kind: string, file: string) => void} report
   * @param {(file: string) => boolean} exists
   */
  constructor(report, exists) {
    this.report = report;
    this.exists = exists;
    this.starting = true;
    /** @type {Map<string, History>} */
    this.early = new Map();
    /** @type {Map<string, History>} */
    this.late = new Map();
    /** @type {Map<string, boolean>} files whose age was checked, without their extensions */
    this.expiring = new Map();
    /** @type {Map<string, number>} when the latest logs were opened, by name */
    this.logs = new Map();
  }

  /** @param {string} file */
  find(file) {
    return this.early.get(file) || this.late.get(file);
  }

  /**
   * Return a file's history, or null for a cache entry.
   * @param {string} file
   */
  track(file) {
    let history = this.find(file);
    if (!(history && history.early && (history.wanted || history.missedAt)) && this.expires(file)) {
      this.late.delete(file);
      return null;
    }
    if (!history) {
      const early = this.starting;
      history = {
        early,
        loaded: false,
        wanted: false,
        written: false,
        output: false,
        moved: false,
        misses: 0,
        missedAt: 0,
      };
      remember(
        early && this.early.size < FILES_MAX ? this.early : this.late,
        file,
        history,
        FILES_MAX
      );
    }
    return history;
  }

  /**
   * The process has looked at a file's age, as caches and file servers do.
   * @param {string} file
   */
  ageChecked(file) {
    this.late.delete(file);
    remember(
      this.expiring,
      file.slice(0, file.length - path.extname(file).length),
      true,
      FILES_MAX
    );
  }

  /**
   * Whether a file's age was checked, or that of a companion: `page.html` stands for `page.meta` too.
   * @param {string} file
   */
  expires(file) {
    for (let end = file.length; end > 0; end = file.lastIndexOf('.', end - 1)) {
      if (this.expiring.has(file.slice(0, end))) return true;
    }
    return false;
  }

  /**
   * The process checks whether a file exists.
   * @param {string} file
   */
  probe(file) {
    const known = this.find(file);
    const history = known && known.misses === 0 ? null : this.track(file);
    if (history && !this.exists(file)) this.miss(file, history);
  }

  /** @param {string} file */
  read(file) {
    const history = this.track(file);
    if (!history || history.loaded || (history.output && !this.starting)) return;
    history.wanted = true;
    history.loaded = this.exists(file);
    if (history.loaded) this.report(this.starting ? 'loaded' : 'read', file);
    else this.miss(file, history);
  }

  /**
   * @param {string} file
   * @param {History} history
   */
  miss(file, history) {
    history.misses++;
    history.missedAt = Date.now();
    if (this.starting) this.report('missed', file);
  }

  /** @param {string} file */
  append(file) {
    const history = this.track(file);
    if (!history) return;
    if (history.wanted) {
      this.report('store', file);
    } else if (!history.output) {
      history.output = history.written = true;
      remember(this.logs, path.basename(file), Date.now(), LOGS_MAX);
      this.report('wrote', file);
    }
  }

  /**
   * The process replaces a file's content.
   * @param {string} file
   * @param {unknown} [content]
   */
  write(file, content) {
    const history = this.track(file);
    if (!history || this.listsNewLog(content)) return;
    if (!history.loaded && (history.output || !history.missedAt)) {
      history.output = true;
    } else if (!history.early) {
      this.writeOnDemand(file, history);
    } else if (history.loaded || history.written || !this.starting) {
      // otherwise it only creates a default
      this.report('store', file);
    }
    history.written = true;
    if (!this.starting) this.report('wrote', file);
  }

  /**
   * Classify a write to a file that was first looked up after startup. A cache writes once for each miss.
   * @param {string} file
   * @param {History} history
   */
  writeOnDemand(file, history) {
    if (
      history.misses > 0 &&
      (!history.written || Date.now() - history.missedAt < FILL_MILLISECONDS)
    ) {
      history.misses--;
      if (history.wanted) this.report('filled', file);
    } else if (history.moved || this.exists(file)) {
      // otherwise it was evicted
      this.report(history.loaded ? 'store' : 'rewrote', file);
    }
  }

  /**
   * The process opens a file to change it in place, or to flush what it has just written.
   * @param {string} file
   */
  update(file) {
    const history = this.find(file);
    if (history && history.written && !history.loaded) return;
    if (this.starting) this.read(file);
    this.write(file);
  }

  /**
   * The process gives a file another name.
   * @param {string} file
   */
  move(file) {
    const history = this.find(file);
    if (history && history.loaded) history.moved = true;
    else if (!this.early.delete(file)) this.late.delete(file);
  }

  /** @param {unknown} content */
  listsNewLog(content) {
    for (const [name, openedAt] of this.logs) {
      if (Date.now() - openedAt > ROTATION_MILLISECONDS) this.logs.delete(name);
      else if (typeof content === 'string' && content.includes(name)) return true;
    }
    return false;
  }
}

module.exports = { FileUse };
