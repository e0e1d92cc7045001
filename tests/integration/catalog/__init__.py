"""The life cycle of each app in the catalog, through the ood command and HTTP only."""
