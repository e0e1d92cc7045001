"""The declaration of every setting: a field with its type, a :class:`~.key.Key` and its default.

Validation, ``ood config``, the OpenAPI document, the web page, the manual and the lists
of settings are derived from these. Annotations aren't postponed here, so each is evaluated once.
"""
