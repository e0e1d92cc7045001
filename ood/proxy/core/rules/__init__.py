"""The kinds of app rules; :mod:`ood.proxy.rules.app_rules` applies them in order."""
