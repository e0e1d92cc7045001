"""Selects tests for ``scripts/test``, runs them in trial's workers, and reports on them."""
