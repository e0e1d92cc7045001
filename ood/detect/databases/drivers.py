"""The packages through which apps reach databases."""

from __future__ import annotations

import re
from collections.abc import Mapping

from ood.model.data.engines import MARIADB, MONGODB, POSTGRES, REDIS, SQLITE

ANY_SERVER, LIBSQL = "sql", "libsql"
"""Engines of a library that works with any SQL server, and of SQLite behind a URL."""

NEON = "@neondatabase/serverless"
WITH_NEON = (NEON, "@prisma/adapter-neon")
"""The packages that bring Neon's driver, which needs an edit to reach a local database."""
NEON_MODULES = (*WITH_NEON, "drizzle-orm/neon-http", "drizzle-orm/neon-serverless")

DRIVERS: Mapping[str, frozenset[str]] = {
    POSTGRES: frozenset(
        {"pg", "pg-promise", "postgres", "slonik", "@prisma/adapter-pg", "@mikro-orm/postgresql"}
    ),
    MARIADB: frozenset({"mysql", "mysql2", "mariadb", "@mikro-orm/mysql", "@mikro-orm/mariadb"}),
    REDIS: frozenset({"bull", "bullmq", "ioredis", "redis", "catbox-redis", "@hapi/catbox-redis"}),
    MONGODB: frozenset({"mongodb", "mongoose", "@mikro-orm/mongodb", "apostrophe"}),
}
"""Drivers by database engine."""
LIKE_MONGODB = ("nedb", "nedb-promises", "@seald-io/nedb")
"""File-based databases that an app falls back to without MongoDB."""
SQLITE_DRIVER = re.compile(r"sqlite|libsql|^sql\.js$")
"""Matches the many SQLite packages."""
_PACKAGES: Mapping[str, str] = {
    POSTGRES: "pg pg-pool pg-promise postgres slonik connect-pg-simple @fastify/postgres "
    f"{' '.join(NEON_MODULES)} "
    "@prisma/adapter-pg @mikro-orm/postgresql drizzle-orm/node-postgres drizzle-orm/postgres-js",
    MARIADB: "mysql mysql2 mysql2/promise mariadb promise-mysql serverless-mysql @fastify/mysql "
    "express-mysql-session @prisma/adapter-mariadb @mikro-orm/mysql @mikro-orm/mariadb "
    "drizzle-orm/mysql2",
    ANY_SERVER: "sequelize sequelize-typescript @sequelize/core @nestjs/sequelize knex typeorm "
    "@nestjs/typeorm @mikro-orm/core @mikro-orm/nestjs",
    MONGODB: "mongoose mongodb connect-mongo connect-mongodb-session monk mongojs "
    "@nestjs/mongoose @fastify/mongodb @mikro-orm/mongodb @payloadcms/db-mongodb",
    REDIS: "redis ioredis @fastify/redis",
    LIBSQL: "@libsql/client @libsql/client/node @libsql/kysely-libsql @prisma/adapter-libsql "
    "drizzle-orm/libsql drizzle-orm/libsql/node",
}
CLIENTS = {name: engine for engine, names in _PACKAGES.items() for name in names.split()}
"""The engines of the modules that take a login."""
NAMED: Mapping[str, str] = {
    **dict.fromkeys(("pg", "postgres", "postgresql", "postgis"), POSTGRES),
    **dict.fromkeys(("mysql", "mysql2", "mariadb"), MARIADB),
    **dict.fromkeys(("sqlite", "sqlite3", "better-sqlite3"), SQLITE),
    **dict.fromkeys(("turso", "libsql"), LIBSQL),
    **dict.fromkeys(("mongo", "mongodb"), MONGODB),
    **dict.fromkeys(("redis", "valkey"), REDIS),
}
"""Engines by the names of dialects and container images."""
