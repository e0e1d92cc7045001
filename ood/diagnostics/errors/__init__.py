"""Groups the errors of apps, and finds the routes that keep failing."""
