"""Real frameworks, package managers and Node.js versions."""
