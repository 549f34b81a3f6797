-- What release ff0d5a77 has left: pg_dump --inserts --no-owner.
SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA keelson;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE keelson.deadline (
    lease bigint NOT NULL,
    until timestamp with time zone NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE keelson.head (
    id integer NOT NULL,
    "position" bigint NOT NULL,
    seq bigint NOT NULL,
    revision bigint NOT NULL,
    batch bytea NOT NULL,
    bytes bigint NOT NULL,
    epoch bigint NOT NULL,
    fence bigint NOT NULL,
    CONSTRAINT head_id_check CHECK ((id = 1))
)
WITH (fillfactor='10', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000');
CREATE TABLE keelson.history (
    name text NOT NULL,
    origin text NOT NULL,
    data bytea NOT NULL
);
CREATE TABLE keelson.kept (
    id integer NOT NULL,
    floor bigint NOT NULL,
    deleted bigint NOT NULL,
    freed bigint NOT NULL,
    CONSTRAINT kept_id_check CHECK ((id = 1))
)
WITH (fillfactor='10', autovacuum_vacuum_scale_factor='0', autovacuum_vacuum_threshold='2000');
CREATE TABLE keelson.lessor (
    id integer NOT NULL,
    holder text NOT NULL,
    until timestamp with time zone NOT NULL,
    CONSTRAINT lessor_id_check CHECK ((id = 1))
)
WITH (fillfactor='10');
CREATE TABLE keelson.log (
    seq bigint NOT NULL,
    "position" bigint NOT NULL,
    revision bigint NOT NULL,
    batch bytea,
    header bytea NOT NULL,
    key bytea,
    value bytea
)
WITH (autovacuum_vacuum_scale_factor='0.05', autovacuum_analyze_scale_factor='0.1', toast.autovacuum_vacuum_scale_factor='0.05');
CREATE VIEW keelson.live WITH (security_barrier='true') AS
 SELECT encode(log.key, 'escape'::text) AS key,
    log.revision,
    log.value
   FROM keelson.log
  WHERE ((log.seq IN ( SELECT max(log_1.seq) AS max
           FROM keelson.log log_1
          WHERE (get_byte(log_1.header, 1) = ANY (ARRAY[1, 2]))
          GROUP BY log_1.key)) AND (log.value IS NOT NULL))
  ORDER BY log.key;
CREATE TABLE keelson.name (
    id integer NOT NULL,
    name text NOT NULL,
    cluster_id text DEFAULT ''::text NOT NULL,
    CONSTRAINT name_id_check CHECK ((id = 1))
);
CREATE TABLE keelson.reader (
    instance text NOT NULL,
    seq bigint NOT NULL,
    at timestamp with time zone NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE keelson.renewal (
    lease bigint NOT NULL,
    until timestamp with time zone NOT NULL,
    expired boolean NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE keelson.status (
    instance text NOT NULL,
    facts bytea NOT NULL,
    at timestamp with time zone NOT NULL
);
CREATE TABLE keelson.version (
    id integer NOT NULL,
    version integer NOT NULL,
    CONSTRAINT version_id_check CHECK ((id = 1))
);
INSERT INTO keelson.head VALUES (1, 3, 5, 3, '\x862e55a2dfb0f8cc7ce29f2ae87b842e', 639, 1, 1);
INSERT INTO keelson.kept VALUES (1, 0, 0, 0);
INSERT INTO keelson.lessor VALUES (1, '+6HK2VYOZ2GLBPN4XFDLEJR3FX4', '2027-01-05 19:02:53.625911+00');
INSERT INTO keelson.log VALUES (1, 1, 0, '\x815bb06f3e6b52492e6a56fd7b3114efdf00e46d', '\x010302000000000ea03800000000000000e01cae95', NULL, NULL);
INSERT INTO keelson.log VALUES (2, 2, 2, '\x190552c53d32d1a9ffebb8efb516c10d84a95783', '\x010104040004020eb2f8e9b30d000003ffba0104c55d9763', '\x6c6561736564', '\x6f6c64');
INSERT INTO keelson.log VALUES (3, 3, 3, '\x862e55a2dfb0f8cc7ce29f2ae87b842ed59cf8ae', '\x0101060600060200b6f9e9b30d000003148b72d2002014f1', '\x61676564', '\x796573');
INSERT INTO keelson.log VALUES (4, 3, 0, NULL, '\x01030600000000ffffffffffffffffff010200000000000000c163837d', NULL, NULL);
INSERT INTO keelson.log VALUES (5, 3, 0, NULL, '\x010406000082c0d489b4a8d8d2078080808080c09c8002ffffffffffffffffff01000002000000000005d02314', NULL, NULL);
INSERT INTO keelson.name VALUES (1, '57baf80130d44f84', 'cdf818194e3a8c32');
INSERT INTO keelson.reader VALUES ('+', 3, '1970-01-01 00:00:00+00');
INSERT INTO keelson.renewal VALUES (0, '2127-01-05 19:01:42.61+00', false);
INSERT INTO keelson.renewal VALUES (7, '2027-01-05 20:01:45.46196+00', false);
INSERT INTO keelson.version VALUES (1, 3);
ALTER TABLE ONLY keelson.deadline
    ADD CONSTRAINT deadline_pkey PRIMARY KEY (lease);
ALTER TABLE ONLY keelson.head
    ADD CONSTRAINT head_pkey PRIMARY KEY (id);
ALTER TABLE ONLY keelson.history
    ADD CONSTRAINT history_pkey PRIMARY KEY (name);
ALTER TABLE ONLY keelson.kept
    ADD CONSTRAINT kept_pkey PRIMARY KEY (id);
ALTER TABLE ONLY keelson.lessor
    ADD CONSTRAINT lessor_pkey PRIMARY KEY (id);
ALTER TABLE ONLY keelson.log
    ADD CONSTRAINT log_pkey PRIMARY KEY (seq);
ALTER TABLE ONLY keelson.name
    ADD CONSTRAINT name_pkey PRIMARY KEY (id);
ALTER TABLE ONLY keelson.reader
    ADD CONSTRAINT reader_pkey PRIMARY KEY (instance);
ALTER TABLE ONLY keelson.renewal
    ADD CONSTRAINT renewal_pkey PRIMARY KEY (lease);
ALTER TABLE ONLY keelson.status
    ADD CONSTRAINT status_pkey PRIMARY KEY (instance);
ALTER TABLE keelson.history
    ADD CONSTRAINT "stop keelson and drop its tables before you load a dump" CHECK (((current_setting('check_function_bodies'::text) = 'on'::text) OR (current_setting('search_path'::text) <> ''::text) OR (pg_relation_filenode((tableoid)::regclass) <> '16452'::oid))) NOT VALID;
ALTER TABLE keelson.log
    ADD CONSTRAINT "stop keelson and drop its tables before you load a dump" CHECK (((current_setting('check_function_bodies'::text) = 'on'::text) OR (current_setting('search_path'::text) <> ''::text) OR (pg_relation_filenode((tableoid)::regclass) <> '16391'::oid))) NOT VALID;
ALTER TABLE keelson.renewal
    ADD CONSTRAINT "stop keelson and drop its tables before you load a dump" CHECK (((current_setting('check_function_bodies'::text) = 'on'::text) OR (current_setting('search_path'::text) <> ''::text) OR (pg_relation_filenode((tableoid)::regclass) <> '16421'::oid))) NOT VALID;
ALTER TABLE ONLY keelson.version
    ADD CONSTRAINT version_pkey PRIMARY KEY (id);
CREATE UNIQUE INDEX log_position ON keelson.log USING btree ("position") WHERE (batch IS NOT NULL);
