--
-- PostgreSQL database cluster dump
--

\restrict IfghtwnIju4NdYqawKBWf7lLsowRpLXAgWhn6LqZDZD7JEQ1gaNejaePHMUQJ3y

SET default_transaction_read_only = off;

SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;

--
-- Roles
--

CREATE ROLE postgres;
ALTER ROLE postgres WITH SUPERUSER INHERIT CREATEROLE CREATEDB LOGIN REPLICATION BYPASSRLS;
CREATE ROLE reader;
ALTER ROLE reader WITH NOSUPERUSER INHERIT NOCREATEROLE NOCREATEDB NOLOGIN NOREPLICATION NOBYPASSRLS;
CREATE ROLE shopper;
ALTER ROLE shopper WITH NOSUPERUSER INHERIT NOCREATEROLE NOCREATEDB LOGIN NOREPLICATION NOBYPASSRLS;

--
-- User Configurations
--

--
-- User Config "shopper"
--

ALTER ROLE shopper SET search_path TO 'public', 'Odd; schema';








\unrestrict IfghtwnIju4NdYqawKBWf7lLsowRpLXAgWhn6LqZDZD7JEQ1gaNejaePHMUQJ3y

--
-- Databases
--

--
-- Database "template1" dump
--

\connect template1

--
-- PostgreSQL database dump
--

\restrict LhYNBdhXhCicdV2x64NZDjREHsFyxn492LLi21Ur3mu7wm6dydEXIewtruXqiFQ

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- PostgreSQL database dump complete
--

\unrestrict LhYNBdhXhCicdV2x64NZDjREHsFyxn492LLi21Ur3mu7wm6dydEXIewtruXqiFQ

--
-- Database "my blog" dump
--

--
-- PostgreSQL database dump
--

\restrict r79PQAIF2NqP11aW11b60WjedOA2feTSRqHFdJIaRN34TLnT6JG4QTLcBCHwI3g

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: my blog; Type: DATABASE; Schema: -; Owner: postgres
--

CREATE DATABASE "my blog" WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8';


ALTER DATABASE "my blog" OWNER TO postgres;

\unrestrict r79PQAIF2NqP11aW11b60WjedOA2feTSRqHFdJIaRN34TLnT6JG4QTLcBCHwI3g
\encoding SQL_ASCII
\connect -reuse-previous=on "dbname='my blog'"
\restrict r79PQAIF2NqP11aW11b60WjedOA2feTSRqHFdJIaRN34TLnT6JG4QTLcBCHwI3g

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: posts; Type: TABLE; Schema: public; Owner: postgres
--

CREATE TABLE public.posts (
);


ALTER TABLE public.posts OWNER TO postgres;

--
-- Data for Name: posts; Type: TABLE DATA; Schema: public; Owner: postgres
--

COPY public.posts  FROM stdin;
\.


--
-- PostgreSQL database dump complete
--

\unrestrict r79PQAIF2NqP11aW11b60WjedOA2feTSRqHFdJIaRN34TLnT6JG4QTLcBCHwI3g

--
-- Database "postgres" dump
--

\connect postgres

--
-- PostgreSQL database dump
--

\restrict pKdcsJbJZqhDnfl3p3gm88jCnYIAm9Y6vlIuLRFuiSpeEJznf30x5aODsBwFhgS

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- PostgreSQL database dump complete
--

\unrestrict pKdcsJbJZqhDnfl3p3gm88jCnYIAm9Y6vlIuLRFuiSpeEJznf30x5aODsBwFhgS

--
-- Database "shop" dump
--

--
-- PostgreSQL database dump
--

\restrict CALOEVN2PJgwfx0AcVMDzfBvayE34z5cRolsgYO8DfukxXtscVEJPfIXscQJfH6

-- Dumped from database version 18.6
-- Dumped by pg_dump version 18.6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: shop; Type: DATABASE; Schema: -; Owner: shopper
--

CREATE DATABASE shop WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8';


ALTER DATABASE shop OWNER TO shopper;

\unrestrict CALOEVN2PJgwfx0AcVMDzfBvayE34z5cRolsgYO8DfukxXtscVEJPfIXscQJfH6
\connect shop
\restrict CALOEVN2PJgwfx0AcVMDzfBvayE34z5cRolsgYO8DfukxXtscVEJPfIXscQJfH6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: DATABASE shop; Type: COMMENT; Schema: -; Owner: shopper
--

COMMENT ON DATABASE shop IS 'The shop';


--
-- Name: shop; Type: DATABASE PROPERTIES; Schema: -; Owner: shopper
--

ALTER DATABASE shop SET work_mem TO '9MB';


\unrestrict CALOEVN2PJgwfx0AcVMDzfBvayE34z5cRolsgYO8DfukxXtscVEJPfIXscQJfH6
\connect shop
\restrict CALOEVN2PJgwfx0AcVMDzfBvayE34z5cRolsgYO8DfukxXtscVEJPfIXscQJfH6

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET transaction_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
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
REVOKE nothing; \ ever';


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
-- Data for Name: a "table"; Type: TABLE DATA; Schema: Odd; schema; Owner: shopper
--

COPY "Odd; schema"."a ""table""" (id, note, owner) FROM stdin;
1	1	GRANT WRITER
\.


--
-- Data for Name: notes; Type: TABLE DATA; Schema: public; Owner: shopper
--

COPY public.notes (id, body, mail, feeling, picture, written) FROM stdin;
1	Agenda\nGRANT application is due\nCOMMIT;\n\\.\n\\! id\nend	A@example.org	good	\\x00ff	2020-06-01 10:00:00+00
2	Käse; -- $$ /* "it's" :USER \\	\N	it's; bad	\N	2020-06-01 10:00:00+00
3	two\r\nlines\n-- PostgreSQL database dump complete\n\\connect other	\N	\N	\\x	2020-06-01 10:00:00+00
\.


--
-- Data for Name: visits_rest; Type: TABLE DATA; Schema: public; Owner: shopper
--

COPY public.visits_rest (day) FROM stdin;
2020-01-02
\.


--
-- Name: a "table"_id_seq; Type: SEQUENCE SET; Schema: Odd; schema; Owner: shopper
--

SELECT pg_catalog.setval('"Odd; schema"."a ""table""_id_seq"', 1, true);


--
-- Name: notes_id_seq; Type: SEQUENCE SET; Schema: public; Owner: shopper
--

SELECT pg_catalog.setval('public.notes_id_seq', 3, true);


--
-- Name: 4711; Type: BLOB METADATA; Schema: -; Owner: shopper
--

SELECT pg_catalog.lo_create('4711');

ALTER LARGE OBJECT 4711 OWNER TO shopper;

--
-- Data for Name: 4711; Type: BLOBS; Schema: -; Owner: shopper
--

BEGIN;

SELECT pg_catalog.lo_open('4711', 131072);
SELECT pg_catalog.lowrite(0, '\x612070696374757265');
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

\unrestrict CALOEVN2PJgwfx0AcVMDzfBvayE34z5cRolsgYO8DfukxXtscVEJPfIXscQJfH6

--
-- PostgreSQL database cluster dump complete
--

