// Lets the browser ask before a reload loses typed values or running work. They may have secrets, so aren't stored.

/** @type {Map<unknown, () => unknown>} by owner, whether it has something to lose now */
export const unsaved = new Map();

/** @type {<T>(work: Promise<T>) => Promise<T>} for work that needs this page until it has ended */
export function needsPage(work) {
  unsaved.set(work, () => true);
  return work.finally(() => unsaved.delete(work));
}

addEventListener('beforeunload', (event) => {
  if ([...unsaved.values()].some((hasWork) => hasWork())) event.preventDefault();
});
