--
-- PostgreSQL database cluster dump
--

\restrict gQBhS5VgqAdn2DCyCyqpIL1B3DflBTdAOpxsd8Nx68I66W9kPWvUbfqgWxOSrds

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








\unrestrict gQBhS5VgqAdn2DCyCyqpIL1B3DflBTdAOpxsd8Nx68I66W9kPWvUbfqgWxOSrds

--
-- PostgreSQL database cluster dump complete
--

