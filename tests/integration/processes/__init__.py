"""Workers: starting, restarting, scaling and crashing."""
