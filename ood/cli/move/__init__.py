"""Moving an app to another machine."""
