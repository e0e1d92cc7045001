"""The service that provides ``IAppSnapshots`` and ``IAppArchives``."""
