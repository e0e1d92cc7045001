"""Makes releases of apps: fetches sources and Node, installs packages, and builds."""
