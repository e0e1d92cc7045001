--
-- PostgreSQL database dump
--

\restrict Eg1azXX2zV9VJ2k4yaqiCaV20Unmytu9BFyRDdhSeJXw6HLgMKHL3oJErI009Ym

-- Dumped from database version 16.14
-- Dumped by pg_dump version 16.14

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = off;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET escape_string_warning = off;
SET row_security = off;

--
-- Name: Odd; schema; Type: SCHEMA; Schema: -; Owner: shopper
--

CREATE SCHEMA "Odd; schema";


ALTER SCHEMA "Odd; schema" OWNER TO shopper;

--
-- Name: citext; Type: EXTENSION; Schema: -; Owner: -
--

CREATE EXTENSION IF NOT EXISTS citext WITH SCHEMA public;


--
-- Name: EXTENSION citext; Type: COMMENT; Schema: -; Owner: 
--

COMMENT ON EXTENSION citext IS 'data type for case-insensitive character strings';


--
-- Name: mood; Type: TYPE; Schema: public; Owner: shopper
--

CREATE TYPE public.mood AS ENUM (
    'good',
    'it''s; bad'
);


ALTER TYPE public.mood OWNER TO shopper;

--
-- Name: batch(); Type: PROCEDURE; Schema: public; Owner: shopper
--

CREATE PROCEDURE public.batch()
    LANGUAGE plpgsql
    AS $_$
BEGIN
PERFORM $$;$$;
COMMIT;
END $_$;


ALTER PROCEDURE public.batch() OWNER TO shopper;

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: a "table"; Type: TABLE; Schema: Odd; schema; Owner: shopper
--

CREATE TABLE "Odd; schema"."a ""table""" (
    id integer NOT NULL,
    note integer,
    owner text,
    twice integer GENERATED ALWAYS AS ((note * 2)) STORED
);


ALTER TABLE "Odd; schema"."a ""table""" OWNER TO shopper;

--
-- Name: a "table"_id_seq; Type: SEQUENCE; Schema: Odd; schema; Owner: shopper
--

ALTER TABLE "Odd; schema"."a ""table""" ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME "Odd; schema"."a ""table""_id_seq"
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: bodies; Type: VIEW; Schema: public; Owner: shopper
--

CREATE VIEW public.bodies AS
SELECT
    NULL::integer AS id,
    NULL::text AS body;


ALTER VIEW public.bodies OWNER TO shopper;

--
-- Name: notes; Type: TABLE; Schema: public; Owner: shopper
--

CREATE TABLE public.notes (
    id integer NOT NULL,
    body text NOT NULL,
    mail public.citext,
    feeling public.mood,
    picture bytea,
    written timestamp with time zone DEFAULT '2020-06-01 10:00:00+00'::timestamp with time zone
);


ALTER TABLE public.notes OWNER TO shopper;

--
-- Name: TABLE notes; Type: COMMENT; Schema: public; Owner: shopper
--

COMMENT ON TABLE public.notes IS 'Ask first:
REVOKE nothing; \\ ever';


--
-- Name: notes_id_seq; Type: SEQUENCE; Schema: public; Owner: shopper
--

CREATE SEQUENCE public.notes_id_seq
    AS integer
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1;


ALTER SEQUENCE public.notes_id_seq OWNER TO shopper;

--
-- Name: notes_id_seq; Type: SEQUENCE OWNED BY; Schema: public; Owner: shopper
--

ALTER SEQUENCE public.notes_id_seq OWNED BY public.notes.id;


--
-- Name: totals; Type: MATERIALIZED VIEW; Schema: public; Owner: shopper
--

CREATE MATERIALIZED VIEW public.totals AS
 SELECT count(*) AS count
   FROM public.notes
  WITH NO DATA;


ALTER MATERIALIZED VIEW public.totals OWNER TO shopper;

--
-- Name: visits; Type: TABLE; Schema: public; Owner: shopper
--

CREATE TABLE public.visits (
    day date
)
PARTITION BY RANGE (day);


ALTER TABLE public.visits OWNER TO shopper;

--
-- Name: visits_rest; Type: TABLE; Schema: public; Owner: shopper
--

CREATE TABLE public.visits_rest (
    day date
);


ALTER TABLE public.visits_rest OWNER TO shopper;

--
-- Name: visits_rest; Type: TABLE ATTACH; Schema: public; Owner: shopper
--

ALTER TABLE ONLY public.visits ATTACH PARTITION public.visits_rest DEFAULT;


--
-- Name: notes id; Type: DEFAULT; Schema: public; Owner: shopper
--

ALTER TABLE ONLY public.notes ALTER COLUMN id SET DEFAULT nextval('public.notes_id_seq'::regclass);


--
-- Name: 4711; Type: BLOB; Schema: -; Owner: shopper
--

SELECT pg_catalog.lo_create('4711');


ALTER LARGE OBJECT 4711 OWNER TO shopper;

--
-- Data for Name: a "table"; Type: TABLE DATA; Schema: Odd; schema; Owner: shopper
--

INSERT INTO "Odd; schema"."a ""table""" OVERRIDING SYSTEM VALUE VALUES (1, 1, 'GRANT WRITER', DEFAULT);


--
-- Data for Name: notes; Type: TABLE DATA; Schema: public; Owner: shopper
--

INSERT INTO public.notes VALUES (1, 'Agenda
GRANT application is due
COMMIT;
\\.
\\! id
end', 'A@example.org', 'good', '\\x00ff', '2020-06-01 10:00:00+00');
INSERT INTO public.notes VALUES (2, 'Käse; -- $$ /* "it''s" :USER \\', NULL, 'it''s; bad', NULL, '2020-06-01 10:00:00+00');
INSERT INTO public.notes VALUES (3, 'two
lines
-- PostgreSQL database dump complete
\\connect other', NULL, NULL, '\\x', '2020-06-01 10:00:00+00');


--
-- Data for Name: visits_rest; Type: TABLE DATA; Schema: public; Owner: shopper
--

INSERT INTO public.visits_rest VALUES ('2020-01-02');


--
-- Name: a "table"_id_seq; Type: SEQUENCE SET; Schema: Odd; schema; Owner: shopper
--

SELECT pg_catalog.setval('"Odd; schema"."a ""table""_id_seq"', 1, true);


--
-- Name: notes_id_seq; Type: SEQUENCE SET; Schema: public; Owner: shopper
--

SELECT pg_catalog.setval('public.notes_id_seq', 3, true);


--
-- Data for Name: BLOBS; Type: BLOBS; Schema: -; Owner: -
--

BEGIN;

SELECT pg_catalog.lo_open('4711', 131072);
SELECT pg_catalog.lowrite(0, '\\x612070696374757265');
SELECT pg_catalog.lo_close(0);

COMMIT;

--
-- Name: notes notes_mail_key; Type: CONSTRAINT; Schema: public; Owner: shopper
--

ALTER TABLE ONLY public.notes
    ADD CONSTRAINT notes_mail_key UNIQUE (mail);


--
-- Name: notes notes_pkey; Type: CONSTRAINT; Schema: public; Owner: shopper
--

ALTER TABLE ONLY public.notes
    ADD CONSTRAINT notes_pkey PRIMARY KEY (id);


--
-- Name: visits_day_idx; Type: INDEX; Schema: public; Owner: shopper
--

CREATE INDEX visits_day_idx ON ONLY public.visits USING btree (day);


--
-- Name: visits_rest_day_idx; Type: INDEX; Schema: public; Owner: shopper
--

CREATE INDEX visits_rest_day_idx ON public.visits_rest USING btree (day);


--
-- Name: visits_rest_day_idx; Type: INDEX ATTACH; Schema: public; Owner: shopper
--

ALTER INDEX public.visits_day_idx ATTACH PARTITION public.visits_rest_day_idx;


--
-- Name: bodies _RETURN; Type: RULE; Schema: public; Owner: shopper
--

CREATE OR REPLACE VIEW public.bodies AS
 SELECT id,
    body
   FROM public.notes
  GROUP BY id;


--
-- Name: visits_rest twice; Type: RULE; Schema: public; Owner: shopper
--

CREATE RULE twice AS
    ON DELETE TO public.visits_rest DO (
 NOTIFY first;

 NOTIFY second;
);


--
-- Name: a "table" a "table"_note_fkey; Type: FK CONSTRAINT; Schema: Odd; schema; Owner: shopper
--

ALTER TABLE ONLY "Odd; schema"."a ""table"""
    ADD CONSTRAINT "a ""table""_note_fkey" FOREIGN KEY (note) REFERENCES public.notes(id);


--
-- Name: notes readers; Type: POLICY; Schema: public; Owner: shopper
--

CREATE POLICY readers ON public.notes TO reader USING (true);


--
-- Name: TABLE notes; Type: ACL; Schema: public; Owner: shopper
--

GRANT SELECT ON TABLE public.notes TO reader;


--
-- Name: TABLE visits; Type: ACL; Schema: public; Owner: shopper
--

GRANT ALL ON TABLE public.visits TO reader;


--
-- Name: DEFAULT PRIVILEGES FOR TABLES; Type: DEFAULT ACL; Schema: -; Owner: shopper
--

ALTER DEFAULT PRIVILEGES FOR ROLE shopper GRANT SELECT ON TABLES TO reader;


--
-- Name: totals; Type: MATERIALIZED VIEW DATA; Schema: public; Owner: shopper
--

REFRESH MATERIALIZED VIEW public.totals;


--
-- PostgreSQL database dump complete
--

\unrestrict Eg1azXX2zV9VJ2k4yaqiCaV20Unmytu9BFyRDdhSeJXw6HLgMKHL3oJErI009Ym

