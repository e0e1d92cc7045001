--
-- PostgreSQL database cluster dump
--

\restrict LKMJ98vxvha018mxezyqdgsrqUnGMBRtN2DiKOUOuIpoTQuvOMmvfKbRKgulNm8

SET default_transaction_read_only = off;

SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;

--
-- Drop databases (except postgres and template1)
--

DROP DATABASE shop;




--
-- Drop roles
--

DROP ROLE postgres;
DROP ROLE reader;
DROP ROLE shopper;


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








\unrestrict LKMJ98vxvha018mxezyqdgsrqUnGMBRtN2DiKOUOuIpoTQuvOMmvfKbRKgulNm8

--
-- Databases
--

--
-- Database "template1" dump
--

--
-- PostgreSQL database dump
--

\restrict wWu8i9mJ09ULwDvom2XRohib6UTZoIooIAQQ14CES1T2Phasa9uhOg3BJpa3d6e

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

UPDATE pg_catalog.pg_database SET datistemplate = false WHERE datname = 'template1';
DROP DATABASE template1;
--
-- Name: template1; Type: DATABASE; Schema: -; Owner: postgres
--

CREATE DATABASE template1 WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8';


ALTER DATABASE template1 OWNER TO postgres;

\unrestrict wWu8i9mJ09ULwDvom2XRohib6UTZoIooIAQQ14CES1T2Phasa9uhOg3BJpa3d6e
\connect template1
\restrict wWu8i9mJ09ULwDvom2XRohib6UTZoIooIAQQ14CES1T2Phasa9uhOg3BJpa3d6e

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
-- Name: DATABASE template1; Type: COMMENT; Schema: -; Owner: postgres
--

COMMENT ON DATABASE template1 IS 'default template for new databases';


--
-- Name: template1; Type: DATABASE PROPERTIES; Schema: -; Owner: postgres
--

ALTER DATABASE template1 IS_TEMPLATE = true;


\unrestrict wWu8i9mJ09ULwDvom2XRohib6UTZoIooIAQQ14CES1T2Phasa9uhOg3BJpa3d6e
\connect template1
\restrict wWu8i9mJ09ULwDvom2XRohib6UTZoIooIAQQ14CES1T2Phasa9uhOg3BJpa3d6e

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
-- Name: DATABASE template1; Type: ACL; Schema: -; Owner: postgres
--

REVOKE CONNECT,TEMPORARY ON DATABASE template1 FROM PUBLIC;
GRANT CONNECT ON DATABASE template1 TO PUBLIC;


--
-- PostgreSQL database dump complete
--

\unrestrict wWu8i9mJ09ULwDvom2XRohib6UTZoIooIAQQ14CES1T2Phasa9uhOg3BJpa3d6e

--
-- Database "postgres" dump
--

--
-- PostgreSQL database dump
--

\restrict B3saYpVC2HTaXRsbZr8nN4QbTOeeTSAuGKNtBijU1TY2gPxoHAnJmtgshkysX4b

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

DROP DATABASE postgres;
--
-- Name: postgres; Type: DATABASE; Schema: -; Owner: postgres
--

CREATE DATABASE postgres WITH TEMPLATE = template0 ENCODING = 'UTF8' LOCALE_PROVIDER = libc LOCALE = 'C.UTF-8';


ALTER DATABASE postgres OWNER TO postgres;

\unrestrict B3saYpVC2HTaXRsbZr8nN4QbTOeeTSAuGKNtBijU1TY2gPxoHAnJmtgshkysX4b
\connect postgres
\restrict B3saYpVC2HTaXRsbZr8nN4QbTOeeTSAuGKNtBijU1TY2gPxoHAnJmtgshkysX4b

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
-- Name: DATABASE postgres; Type: COMMENT; Schema: -; Owner: postgres
--

COMMENT ON DATABASE postgres IS 'default administrative connection database';


--
-- PostgreSQL database dump complete
--

\unrestrict B3saYpVC2HTaXRsbZr8nN4QbTOeeTSAuGKNtBijU1TY2gPxoHAnJmtgshkysX4b

--
-- Database "shop" dump
--

--
-- PostgreSQL database dump
--

\restrict 7YUO6MyRbxPtoLpabN7kSQ6OqqLGZH0ddtidMJfdKphdRMrk1mluD5Rk0Rp0H1M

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

\unrestrict 7YUO6MyRbxPtoLpabN7kSQ6OqqLGZH0ddtidMJfdKphdRMrk1mluD5Rk0Rp0H1M
\connect shop
\restrict 7YUO6MyRbxPtoLpabN7kSQ6OqqLGZH0ddtidMJfdKphdRMrk1mluD5Rk0Rp0H1M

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


\unrestrict 7YUO6MyRbxPtoLpabN7kSQ6OqqLGZH0ddtidMJfdKphdRMrk1mluD5Rk0Rp0H1M
\connect shop
\restrict 7YUO6MyRbxPtoLpabN7kSQ6OqqLGZH0ddtidMJfdKphdRMrk1mluD5Rk0Rp0H1M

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

\unrestrict 7YUO6MyRbxPtoLpabN7kSQ6OqqLGZH0ddtidMJfdKphdRMrk1mluD5Rk0Rp0H1M

--
-- PostgreSQL database cluster dump complete
--

