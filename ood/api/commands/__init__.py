"""Commands and files for those who have no root: through the API, and through SSH."""
