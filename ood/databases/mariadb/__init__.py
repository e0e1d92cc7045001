"""The MariaDB engine, which also loads MySQL's dumps."""
