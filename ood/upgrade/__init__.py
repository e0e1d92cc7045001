"""ood's own upgrade, during which workers keep running.

The records that one version leaves to the next are in :mod:`ood.procmon.upgrade`.
"""
