// Turns an edit of one setting into the smallest change that the API takes. No DOM, no requests.

const isObject = (value) => value !== null && typeof value === "object" && !Array.isArray(value);
const entryOf = (value, name) => (isObject(value) && Object.hasOwn(value, name) ? value[name] : null);
const sortedKeys = (_, value) => (isObject(value) ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1))) : value);

export const same = (a, b) => JSON.stringify(a ?? null, sortedKeys) === JSON.stringify(b ?? null, sortedKeys);

/** Return the names of the entries in which two objects differ, the removed ones first. */
export function differing(before, after) {
  const names = [...new Set([...Object.keys(before ?? {}), ...Object.keys(after ?? {})])];
  return names.filter((name) => !same(entryOf(before, name), entryOf(after, name)))
    .sort((a, b) => (entryOf(after, b) === null) - (entryOf(after, a) === null));
}

/** Apply the additions and removals from `base` to `theirs` to the list `mine`. */
function merged(base, mine, theirs) {
  return [...mine.filter((item) => theirs.includes(item) || !base.includes(item)),
    ...theirs.filter((item) => !base.includes(item) && !mine.includes(item))];
}

/**
 * Return the changes for an edit, each as `{ key, value, stored, clash }`. `stored` is the value that the change
 * replaces; `clash` means that somebody else has set it since the edit began.
 *
 * `parts` is "entries" or "items" if the setting can be changed in parts. `base` is its value when the edit began and
 * `theirs` its latest. `before` and `mine` are what the editor returned then and now, which may be spelled differently.
 */
export function changesOf({ key, parts, base, theirs, before, mine }) {
  if (parts === "entries" && isObject(mine)) {
    return differing(before, mine).map((name) => {
      const [value, stored] = [entryOf(mine, name), entryOf(theirs, name)];
      return { key: `${key}.${name}`, value, stored, clash: !same(stored, entryOf(base, name)) && !same(stored, value) };
    });
  }
  if (parts === "items" && Array.isArray(mine)) return [{ key, value: merged(base ?? [], mine, theirs ?? []), stored: theirs, clash: false }];
  return [{ key, value: mine, stored: theirs ?? null, clash: !same(theirs, base) && !same(theirs, mine) }];
}

/** Return `theirs` with the fields that the user has changed, for routes that take only whole objects. Throws on a clash. */
export function withChanges(theirs, base, before, mine) {
  const names = differing(before, mine);
  const clashes = names.filter((name) => !same(theirs[name], base[name]) && !same(theirs[name], mine[name]));
  if (clashes.length) throw new Error(`Not saved: somebody else has changed ${clashes.join(", ")}. Cancel, and review the new values.`);
  return { ...theirs, ...Object.fromEntries(names.map((name) => [name, mine[name]])) };
}
