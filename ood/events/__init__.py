"""Events, progress reports and the history of actions."""
