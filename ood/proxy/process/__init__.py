"""The proxy process: its entry point, privileges and assembly."""
