"""Commands that show what apps do: ``ood status``, ``monit``, ``log`` and ``why``."""
