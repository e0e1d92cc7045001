"""Each kind of a site's rules; :mod:`ood.proxy.siterules` applies them in order."""
