"""The kinds of site rules; :mod:`ood.proxy.siterules` applies them in order."""
