"""Problems, notifications, history and statistics."""
