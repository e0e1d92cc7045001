"""Backups of all apps: created each night, tested each week, and restored.

The directory ``backups`` in the state directory contains:

=====================  ==========================================================
``record.json``        times and results of the last backups
``machine.json``       this machine's identity in a shared backup repository
``keys``               recovery keys, by backup repository
``repositories.json``  the addresses that those keys belong to
``work``               temporary copies and lists; empty while nothing is running
``cache``              restic's cache of remote repositories
``repository``         the backups, if they aren't in ``/var/backups/ood``
=====================  ==========================================================
"""
