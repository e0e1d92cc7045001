"""Linux facilities: users, processes, commands, and files that belong to apps."""
