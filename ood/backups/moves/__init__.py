"""Moves an app between two standalone servers, by :mod:`ood.backups.core.move_protocol`.

The command requests these steps, and transfers the files in between:

===============================  ==========================================
source                           destination
===============================  ==========================================
``copy``, while it runs
\\                                ``receive``, ``check`` the copy
``hold``: visitors wait
\\                                ``load``: it starts there, but is closed
\\                                ``expect``
``leave``: the commit point
\\                                ``learn``: it admits visitors
``learn``
===============================  ==========================================

Without the command, each server learns the other's phase from its web port (:mod:`.bulletin`).
"""
