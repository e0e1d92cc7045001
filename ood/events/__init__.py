"""What ood is doing and has done: events, progress and the history of actions."""
