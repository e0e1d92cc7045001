-- The database from which the other files here were dumped; their names begin with the version.
CREATE EXTENSION citext;
CREATE SCHEMA "Odd; schema";
CREATE TYPE mood AS ENUM ('good', 'it''s; bad');
CREATE TABLE notes (id serial PRIMARY KEY, body text NOT NULL, mail citext UNIQUE, feeling mood,
    picture bytea, written timestamptz DEFAULT '2020-06-01 12:00+02');
INSERT INTO notes (body, mail, feeling, picture) VALUES
    (E'Agenda\nGRANT application is due\nCOMMIT;\n\\.\n\\! id\nend', 'A@example.org', 'good', '\x00ff'),
    (E'Käse; -- $$ /* "it''s" :USER \\', NULL, 'it''s; bad', NULL),
    (E'two\r\nlines\n-- PostgreSQL database dump complete\n\\connect other', NULL, NULL, '');
CREATE TABLE "Odd; schema"."a ""table""" (id int GENERATED ALWAYS AS IDENTITY, note int REFERENCES notes,
    owner text, twice int GENERATED ALWAYS AS (note * 2) STORED);
INSERT INTO "Odd; schema"."a ""table""" (note, owner) VALUES (1, 'GRANT WRITER');
CREATE TABLE visits (day date) PARTITION BY RANGE (day);
CREATE TABLE visits_rest PARTITION OF visits DEFAULT;
CREATE INDEX ON visits (day);
INSERT INTO visits VALUES ('2020-01-02');
CREATE VIEW bodies AS SELECT id, body FROM notes GROUP BY id;
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM notes;
CREATE RULE twice AS ON DELETE TO visits_rest DO ALSO (NOTIFY first; NOTIFY second);
CREATE PROCEDURE batch() LANGUAGE plpgsql AS $body$
BEGIN
PERFORM $$;$$;
COMMIT;
END $body$;
COMMENT ON TABLE notes IS E'Ask first:\nREVOKE nothing; \\ ever';
CREATE POLICY readers ON notes TO reader USING (true);
GRANT SELECT ON notes TO reader;
GRANT ALL ON visits TO reader;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO reader;
SELECT lo_from_bytea(4711, 'a picture');
