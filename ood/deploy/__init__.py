"""Makes releases of sites: fetches sources and Node, installs packages, and builds."""
