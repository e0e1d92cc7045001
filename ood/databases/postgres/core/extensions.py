"""SQL that creates an extension as the superuser, in a database that an app controls.

An extension's script resolves names in its own schema and in those of the extensions that it
requires, where an app could have planted a function. So one transaction renames all schemas, runs
the script in empty ones with the original names, and moves the result into the originals. Other
sessions see only the outcome, and names that the script has put into function bodies stay valid.
"""

from __future__ import annotations

from ood.databases.postgres.core.sql import literal

PRESENT = "SELECT extname FROM pg_catalog.pg_extension;\n"

_MOVE = """\
UPDATE pg_extension SET extrelocatable = true WHERE extname = entry.extname;
EXECUTE format('ALTER EXTENSION %I SET SCHEMA %I', entry.extname, entry.destination);
UPDATE pg_extension SET extrelocatable = entry.extrelocatable WHERE extname = entry.extname;
"""
"""Moves even an extension that isn't relocatable: in the end, its schema has the same name."""

_CREATE = """\
DECLARE
    wanted name := {name}; target name := {schema}; app name := {role};
    prefix text := 'ood-' || gen_random_uuid() || '-';
    required name[]; hidden jsonb; entry record; own_path text;
BEGIN
    LOCK pg_extension IN EXCLUSIVE MODE;  -- the app can't create a required one meanwhile
    IF EXISTS (SELECT FROM pg_extension WHERE extname = wanted) THEN RETURN; END IF;
    WITH RECURSIVE offered AS (
        SELECT name, requires FROM pg_available_extension_versions
        JOIN pg_available_extensions USING (name) WHERE version = default_version
    ), needed(name) AS (
        SELECT wanted UNION SELECT unnest(requires) FROM offered JOIN needed USING (name)
    ) SELECT ARRAY(TABLE needed) INTO required;
    IF starts_with(target, 'pg_temp') OR EXISTS (SELECT FROM pg_extension
        WHERE extname = ANY(required) AND pg_is_other_temp_schema(extnamespace))
    THEN
        RAISE 'it would use a temporary schema of the app';
    END IF;

    -- Some scripts paste the database's search path into a statement.
    SELECT substr(setting, length('search_path=') + 1) INTO own_path
    FROM pg_db_role_setting JOIN pg_database ON oid = setdatabase, unnest(setconfig) AS setting
    WHERE datname = current_database() AND setrole = 0 AND starts_with(setting, 'search_path=');
    EXECUTE format('ALTER DATABASE %I SET search_path = "$user", public', current_database());

    IF to_regnamespace(quote_ident(target)) IS NULL THEN
        EXECUTE format('CREATE SCHEMA %I AUTHORIZATION %I', target, app);
    END IF;
    SELECT jsonb_object_agg(nspname, prefix || oid) INTO hidden FROM pg_namespace
    WHERE NOT starts_with(nspname, 'pg_') AND nspname <> 'information_schema';
    FOR entry IN SELECT * FROM jsonb_each_text(hidden) LOOP
        EXECUTE format('ALTER SCHEMA %I RENAME TO %I', entry.key, entry.value);
    END LOOP;
    -- Without IF NOT EXISTS, so that no other session can take one of these names meanwhile.
    FOR entry IN SELECT jsonb_object_keys(hidden)::name AS name
        UNION VALUES (current_user), ('public')
        UNION SELECT schema FROM pg_available_extension_versions
            WHERE name = ANY(required) AND NOT starts_with(schema, 'pg_')
    LOOP
        EXECUTE format('CREATE SCHEMA %I', entry.name);
    END LOOP;
    FOR entry IN SELECT extname, extrelocatable, key AS destination FROM pg_extension
        JOIN pg_namespace AS n ON n.oid = extnamespace
        JOIN jsonb_each_text(hidden) ON value = nspname WHERE extname = ANY(required)
    LOOP {move} END LOOP;

    -- The owner of a trusted extension can add objects to it, which have now moved along.
    FOR entry IN SELECT pg_describe_object(classid, objid, 0) AS object
        FROM pg_depend AS d JOIN pg_namespace AS n
            ON (d.refclassid, d.refobjid) = (n.tableoid, n.oid)
        JOIN pg_shdepend AS s USING (classid, objid) JOIN pg_roles AS r ON r.oid = s.refobjid
        WHERE hidden ? nspname AND s.deptype = 'o' AND NOT rolsuper
            AND classid <> 'pg_extension'::regclass
            AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
    LOOP
        RAISE 'it requires an extension to which the app has added its own %', entry.object;
    END LOOP;

    EXECUTE format('CREATE EXTENSION %I SCHEMA %I CASCADE', wanted, target);
    SET LOCAL search_path = pg_catalog;

    FOR entry IN SELECT extname, extrelocatable, hidden ->> nspname AS destination
        FROM pg_extension JOIN pg_namespace AS n ON n.oid = extnamespace WHERE hidden ? nspname
    LOOP {move} END LOOP;
    FOR entry IN SELECT jsonb_object_keys(hidden)::name AS name
        UNION VALUES (current_user), ('public')
    LOOP
        EXECUTE format('DROP SCHEMA %I', entry.name);
    END LOOP;
    FOR entry IN SELECT * FROM jsonb_each_text(hidden) LOOP
        EXECUTE format('ALTER SCHEMA %I RENAME TO %I', entry.value, entry.key);
    END LOOP;

    -- PostGIS expects its users to add reference systems and topologies.
    FOR entry IN SELECT c.oid::regclass AS relation, relkind FROM pg_class AS c
        JOIN pg_depend ON (classid, objid, deptype) = (c.tableoid, c.oid, 'e')
        JOIN pg_extension AS e ON e.oid = refobjid
        WHERE relkind IN ('r', 'S') AND extname IN ('postgis', 'postgis_topology')
            AND extname = ANY(required)
    LOOP
        EXECUTE format('GRANT %s ON %s TO %I', CASE entry.relkind WHEN 'S' THEN 'SELECT, UPDATE'
            ELSE 'INSERT, UPDATE, DELETE' END, entry.relation, app);
    END LOOP;

    IF own_path IS NOT NULL THEN
        UPDATE pg_db_role_setting SET setconfig = ARRAY(
            SELECT CASE WHEN starts_with(setting, 'search_path=') THEN 'search_path=' || own_path
                ELSE setting END FROM unnest(setconfig) AS setting)
        FROM pg_database WHERE oid = setdatabase AND datname = current_database() AND setrole = 0;
    ELSIF EXISTS (  -- the script hasn't added its schema
        SELECT FROM pg_db_role_setting JOIN pg_database ON oid = setdatabase
        WHERE datname = current_database() AND setrole = 0
            AND 'search_path="$user", public' = ANY(setconfig))
    THEN
        EXECUTE format('ALTER DATABASE %I RESET search_path', current_database());
    END IF;
END
"""


def create_extension(name: str, schema: str, role: str, lock_seconds: int) -> str:
    """Return SQL that creates an extension and those that it requires, unless it exists.

    :param schema: for the extensions that don't name their own.
    :param role: the app's role.
    """
    block = _CREATE.format(
        name=literal(name), schema=literal(schema), role=literal(role), move=_MOVE
    )
    return (
        f"BEGIN ISOLATION LEVEL READ COMMITTED;\nSET LOCAL lock_timeout = '{lock_seconds}s';\n"
        f"DO {literal(block)};\nCOMMIT;\n"
    )


def extension_package(name: str, version: int) -> str:
    """Return the name that Debian's package of an extension has, or would usually have."""
    if name.startswith(("postgis", "address_standardizer")):
        return f"postgresql-{version}-postgis-3"
    stem = "pgvector" if name == "vector" else name.removeprefix("pg_").replace("_", "-")
    return f"postgresql-{version}-{stem}"
