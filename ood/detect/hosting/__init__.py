"""Reads what a project tells other hosts: Docker Compose, Netlify and Vercel."""
