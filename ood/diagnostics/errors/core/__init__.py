"""Rules for errors and failing routes, without I/O."""
