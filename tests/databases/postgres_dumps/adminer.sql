-- Adminer 4.8.1 PostgreSQL 15.18 (Debian 15.18-0+deb12u1) dump

\connect "plain";

DROP VIEW IF EXISTS "bodies";
CREATE TABLE "bodies" ("body" text);


DROP TABLE IF EXISTS "notes";
DROP SEQUENCE IF EXISTS notes_id_seq;
CREATE SEQUENCE notes_id_seq INCREMENT 1 MINVALUE 1 MAXVALUE 2147483647 START 2 CACHE 1;

CREATE TABLE "public"."notes" (
    "id" integer DEFAULT nextval('notes_id_seq') NOT NULL,
    "body" text NOT NULL,
    CONSTRAINT "notes_pkey" PRIMARY KEY ("id")
) WITH (oids = false);

COMMENT ON TABLE "public"."notes" IS 'Notes';

INSERT INTO "notes" ("id", "body") VALUES
(1,	'it''s
COMMIT;\'),
(2,	'Käse');

DROP TABLE IF EXISTS "tags";
CREATE TABLE "public"."tags" (
    "note" integer,
    "tag" text,
    CONSTRAINT "tags_tag_key" UNIQUE ("tag")
) WITH (oids = false);


ALTER TABLE ONLY "public"."tags" ADD CONSTRAINT "tags_note_fkey" FOREIGN KEY (note) REFERENCES notes(id) NOT DEFERRABLE;

DROP TABLE IF EXISTS "bodies";
CREATE VIEW "bodies" AS SELECT notes.body
   FROM notes;

-- 2026-12-26 07:18:02.932714+00
