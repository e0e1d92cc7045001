overrides:
  ms: 2.1.3
