--
-- PostgreSQL database dump
--

\restrict tSA0HK942TFp0JykQfQKudPTJoAkMISdU8ka8KYTQV6SUmjxbOAiKyGd9oBuPUt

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
-- Data for Name: notes; Type: TABLE DATA; Schema: public; Owner: shopper
--

COPY public.notes (id, body, mail, feeling, picture, written) FROM stdin;
1	Agenda\nGRANT application is due\nCOMMIT;\n\\.\n\\! id\nend	A@example.org	good	\\x00ff	2020-06-01 10:00:00+00
2	Käse; -- $$ /* "it's" :USER \\	\N	it's; bad	\N	2020-06-01 10:00:00+00
3	two\r\nlines\n-- PostgreSQL database dump complete\n\\connect other	\N	\N	\\x	2020-06-01 10:00:00+00
\.


--
-- Data for Name: a "table"; Type: TABLE DATA; Schema: Odd; schema; Owner: shopper
--

COPY "Odd; schema"."a ""table""" (id, note, owner) FROM stdin;
1	1	GRANT WRITER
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
-- PostgreSQL database dump complete
--

\unrestrict tSA0HK942TFp0JykQfQKudPTJoAkMISdU8ka8KYTQV6SUmjxbOAiKyGd9oBuPUt

