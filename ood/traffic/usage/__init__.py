"""What each app has used, by day: the figures of ``ood usage``."""
