"""Reads what a project tells other hosts, such as Docker Compose, Netlify, Vercel and Apache."""
