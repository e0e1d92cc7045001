"""Linux facilities for the process monitor: users, processes, file changes, commands."""
