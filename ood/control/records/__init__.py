"""What ood remembers about apps, such as builds, failures, versions and former secrets."""
