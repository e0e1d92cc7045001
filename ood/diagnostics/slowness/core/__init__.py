"""When to trace an app, and what a trace shows; no I/O."""
