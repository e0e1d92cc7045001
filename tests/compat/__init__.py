"""Backward compatibility: ``released/`` records what users, scripts and plugins rely on.

Its files only grow with each release. They hold command lines, the API's operations and fields,
settings with their accepted values, Python names with their arguments, metrics, and stored data:
``data.tar.xz`` (a home and a Raft log from the first release), ``data-2.tar.xz`` (a home from the
second), ``member.tar.xz`` (a cluster member from the second), ``data-3.tar.xz`` (a home from the
third, with databases, a copy and its backups), ``data-4.tar.xz`` (a home from the fourth, with a
sandboxed site and its backups), ``problems-4.json`` (a list of problems from the fourth),
``data-5.tar.xz`` (a home from the fifth, with tasks, a token, a clone and backups),
``data-6.tar.xz`` (a home from the sixth, with files inside its release, statistics and backups),
``data-7.tar.xz`` (a home from the seventh, with prebuilt and private apps, backups and its export)
and ``recipe-7.tar.xz`` (a home from the seventh, with an app from a recipe).
"""
