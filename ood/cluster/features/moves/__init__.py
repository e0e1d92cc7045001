"""Moves an app with its files and databases to another member of the cluster.

The destination runs the move under the app's cluster lock (:mod:`.arrival`):

1. It fetches and tests a snapshot from each member that has data, while the app runs.
2. It holds the app's requests, stops it everywhere, and fetches the difference.
3. It loads and verifies the data, takes over the databases, and starts the app.
4. It commits the move in the cluster's record, and admits the visitors.

That record has both sides' phases of :mod:`ood.backups.core.move_protocol`, so any member can
finish or undo an interrupted move (:mod:`.switch`).
Afterwards, the members remove the copy that is no longer needed (:mod:`.cleanup`).
"""
