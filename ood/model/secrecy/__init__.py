"""The one rule for what is secret: every value is, unless it is known to be harmless.

``settings`` applies it by each setting's declaration; the other modules read one kind of text each.
"""
