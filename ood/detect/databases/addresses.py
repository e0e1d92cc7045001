"""Moved."""

from ood.model.databaseurls import leads_to, local_login, remote_host, usual_login

__all__ = ["leads_to", "local_login", "remote_host", "usual_login"]
