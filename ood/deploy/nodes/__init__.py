"""Versions of Node.js that ood downloads, shared by all apps."""
