// The part of tour.py that runs in the page: it follows links and presses buttons.

(() => {
  const SETTLE_MS = 60_000;
  const CONTROLS = 'button:enabled:not([role=menuitem]), details:not([open]) > summary';
  const found = { faults: [], changes: [], stacks: [] };
  const fault = (text) => found.faults.push(text);
  let pending = 0;
  let heldBack = 0;
  /** Responses by path; null until the tour begins. */
  let stubs = null;

  function track(promise) {
    pending += 1;
    return promise.finally(() => (pending -= 1));
  }

  const { fetch } = window;
  window.fetch = async (url, options = {}) => {
    const { method = 'GET' } = options;
    const path = new URL(url, location).pathname;
    if (stubs && method !== 'GET') found.changes.push([method, path]);
    if (stubs?.[path]) return Response.json(stubs[path]);
    if (!stubs || method === 'GET') return track(fetch(url, options));
    heldBack += 1;
    return Response.json({ error: { message: 'held back by the test' } }, { status: 409 });
  };

  const { json } = Response.prototype;
  Response.prototype.json = function () {
    return track(json.call(this));
  };

  const { showModal } = HTMLDialogElement.prototype;
  HTMLDialogElement.prototype.showModal = function () {
    const { stack } = new Error();
    found.stacks.push(stack);
    this.dataset.origin = stack
      .match(/[\w-]+\.js:\d+/g)
      .find((line) => !/^(dialog|tour)\./.test(line));
    showModal.call(this);
  };

  const visible = (selector, root = document) =>
    [...root.querySelectorAll(selector)].filter((node) => node.checkVisibility());
  const withoutIds = (text) => text.replace(/[\da-f]*\d[\da-f]*/g, '0');
  const labelOf = (node) => (node.ariaLabel ?? node.textContent).trim();
  const topDialog = () => visible('dialog').at(-1);
  const isLoaded = () =>
    document.querySelector('main').dataset.view === location.hash &&
    !document.querySelector('.tab[aria-busy]');

  /** Waits until the view is complete, and two frames have passed without a request. */
  async function settle() {
    const end = performance.now() + SETTLE_MS;
    for (let quiet = 0; quiet < 2; quiet = pending || !isLoaded() ? 0 : quiet + 1) {
      if (performance.now() > end) throw new Error(`${location.hash} keeps loading`);
      await new Promise(requestAnimationFrame);
    }
  }

  /** Runs an action, and reports the errors that the page has caught and shown. */
  async function act(action) {
    const before = heldBack;
    action();
    await settle();
    for (const node of visible('.failure, .toast:not(.ok), .empty:has(.lines, .error)')) {
      if (heldBack === before) fault(`the page says: ${node.textContent}`);
    }
    for (const toast of visible('.toast')) toast.remove();
    for (const dismiss of visible('.failure > button')) dismiss.click();
  }

  const open = (hash) =>
    act(() => {
      delete document.querySelector('main').dataset.view;
      if (location.hash === hash) dispatchEvent(new Event('hashchange'));
      else location.hash = hash;
    });

  /** Yields the open dialog, submits it, and does the same with those that follow. */
  async function* dialogs(name) {
    const seen = new Set();
    for (let dialog; (dialog = topDialog());) {
      const title = dialog.querySelector('h2').textContent;
      if (!seen.has(title)) {
        seen.add(title);
        yield `${name} > ${title}`;
        for (const type of ['radio', 'checkbox']) visible(`[type=${type}]`, dialog)[0]?.click();
        await act(() => visible('form button:not([type])', dialog)[0]?.click());
      }
      await act(() => dialog.close());
    }
  }

  /** Yields a view, and whatever its buttons and menus open; `onLink` gets where it leads. */
  async function* view(hash, onLink) {
    async function* press(node) {
      await act(() => node.click());
      yield* dialogs(hash);
      if (location.hash === hash) return;
      onLink(location.hash);
      await open(hash);
    }

    await open(hash);
    if (location.hash !== hash) return fault(`${hash} is linked, but redirects`);
    yield hash;
    const pressed = new Set();
    // All tabs of an app have the same header.
    const scope = hash.split('/').length > 3 ? '.tab' : 'main';
    const controls = () => visible(`${scope} :is(${CONTROLS})`);
    const keyOf = (node) => withoutIds(labelOf(node));
    for (;;) {
      for (const link of visible('a[href^="#/"]')) onLink(link.hash);
      // From the bottom, because a toolbar's buttons may replace what is below them.
      const control = controls().findLast((node) => !pressed.has(keyOf(node)));
      if (!control) return;
      pressed.add(keyOf(control));
      yield* press(control);
      const items = visible('[role=menuitem]').map(labelOf);
      if (items.length) yield `${hash} > ${labelOf(control)}`;
      for (const item of items) {
        const opener = controls().find((node) => keyOf(node) === keyOf(control));
        if (opener.ariaExpanded !== 'true') opener.click();
        yield* press(visible('[role=menuitem]').find((node) => labelOf(node) === item));
      }
    }
  }

  async function* walk(start, follow) {
    const queue = new Map(start.map((hash) => [withoutIds(hash), hash]));
    const onLink = (hash) => new RegExp(follow).test(hash) && queue.set(withoutIds(hash), hash);
    for (const hash of queue.values()) {
      try {
        yield* view(hash, onLink);
      } catch (error) {
        fault(error.stack);
      }
    }
  }

  let steps;
  window.tour = {
    async begin(options) {
      stubs = options.stubs;
      // Otherwise a button might still be loading its dialog when the page seems settled.
      await Promise.all(options.modules.map((name) => import(`/ui/js/${name}`)));
      steps = walk(options.start, options.follow);
    },
    /** Opens the next screen; returns its name, and what has happened on the way. */
    async next() {
      const { value: name } = await steps.next();
      const lists = Object.entries(found).map(([key, list]) => [key, list.splice(0)]);
      return { name, ...Object.fromEntries(lists) };
    },
    /** Returns a text that is the same for screens with the same kinds of element and controls. */
    shape() {
      const root = topDialog() ?? document.querySelector('.tab') ?? document.querySelector('main');
      const kinds = visible(':not(svg, svg *)', root).map((node) => node.tagName + node.className);
      const menus = visible('[role=menuitem], .top [aria-expanded=true]');
      const controls = [...visible('button', root), ...menus];
      const texts = controls.map((node) => withoutIds(node.textContent));
      return (root.dataset.origin ?? location.hash) + [...new Set([...kinds, ...texts])].sort();
    },
    overflows: () =>
      visible('html, dialog, .card.flush')
        .filter((node) => node.scrollWidth > node.clientWidth)
        .map((node) => node.querySelector(':scope > table')?.ariaLabel ?? node.localName),
  };
})();
