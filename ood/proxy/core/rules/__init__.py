"""The kinds of site rules; :mod:`ood.proxy.rules.app_rules` applies them in order."""
