"""Moves an app between two running machines.

The steps are ordered so that the app ends up on one machine, even if either machine or the command
that drives them dies at any moment:

===============================  ===============================
source                           destination
===============================  ===============================
``copy``, while it runs
\\                                ``receive``, ``check`` the copy
``hold``: visitors wait
\\                                ``load``: it runs there
\\                                ``expect``
``leave``: the decision
\\                                ``keep``
===============================  ===============================

If anything fails before the decision, the source resumes the app and the destination removes its
copy. After ``expect`` the destination can't know the outcome, and keeps the app.
"""
