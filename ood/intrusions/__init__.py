"""Signs that an app was broken into: blocked programs, new executables and busy processes."""
