"""ood names the cause when a real app fails, is slow or leaks."""
