"""Who may reach an app, and how a change of settings affects that."""
