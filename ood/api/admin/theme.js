// Applies the saved theme. A separate, blocking script, so that it runs before the first paint.
(() => {
  try {
    const theme = localStorage.getItem("ood-theme");
    if (theme) document.documentElement.dataset.theme = theme;
  } catch {
    // Storage is disabled: use the system's theme.
  }
})();
