"""Names, commands and explanations of deployments, without I/O."""
