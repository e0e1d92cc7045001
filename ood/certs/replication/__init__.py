"""Certificates shared by all machines of a cluster.

``certs/`` has the same content on every machine: one machine at a time orders certificates, and its
changes are replicated. Any machine can therefore continue another's work, and can start with its
certificates even when it reaches no other machine.
"""
