"""Backups of all apps: created each night, tested each week, and restored.

The directory ``backups`` in ood's home contains:

================  ==========================================================
``record.json``   times and results of the last backups
``machine.json``  what tells this machine from others that share a place
``keys``          recovery keys, by place
``work``          temporary copies and lists; empty while nothing is running
``cache``         restic's cache of remote places
``repository``    the backups, if they aren't in ``/var/backups/ood``
================  ==========================================================
"""
