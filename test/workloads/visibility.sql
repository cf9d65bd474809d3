-- Records that set the visibility map or pd_prune_xid, which PostgreSQL 19 does in passing. Plain SQL for an empty database.

CREATE SCHEMA vis;
SET search_path = vis;

-- Single rows, rows that COPY inserts together, and versions that an update puts on another page.
CREATE TABLE inserted (id int, pad char(200)) WITH (autovacuum_enabled = off);
INSERT INTO inserted SELECT g, 'i' FROM generate_series(1, 100) g;
CREATE TABLE copied (id int) WITH (autovacuum_enabled = off);
COPY copied FROM PROGRAM 'seq 1 500';
CREATE TABLE moved (id int, pad char(200)) WITH (autovacuum_enabled = off);
INSERT INTO moved SELECT g, 'm' FROM generate_series(1, 68) g;
UPDATE moved SET pad = 'n' WHERE id < 5;

-- Frozen from the start, in a map that does not exist yet. The second COPY finds a page that is not empty.
BEGIN;
CREATE TABLE frozen (id int) WITH (autovacuum_enabled = off);
COPY frozen FROM PROGRAM 'seq 1 500' WITH (FREEZE);
COPY frozen FROM PROGRAM 'seq 501 520' WITH (FREEZE);
COMMIT;

-- A scan finds full pages all-visible, with and without pruning them.
CREATE TABLE scanned (id int, pad char(200)) WITH (autovacuum_enabled = off, fillfactor = 95);
INSERT INTO scanned SELECT g, 's' FROM generate_series(1, 150) g;
UPDATE scanned SET pad = 't' WHERE id = 3;
SELECT count(*) FROM scanned;
DELETE FROM scanned WHERE id = 100;

-- VACUUM sets the bits alone, after removing dead items, while freezing, and for an empty page.
CREATE TABLE vacuumed (id int, pad char(200)) WITH (autovacuum_enabled = off, vacuum_truncate = off);
INSERT INTO vacuumed SELECT g, 'v' FROM generate_series(1, 150) g;
CREATE INDEX ON vacuumed (id);
DELETE FROM vacuumed WHERE id BETWEEN 30 AND 80;
VACUUM vacuumed;
CREATE TABLE refrozen (id int) WITH (autovacuum_enabled = off);
INSERT INTO refrozen SELECT generate_series(1, 300);
VACUUM refrozen;
VACUUM (FREEZE) refrozen;
INSERT INTO refrozen VALUES (0);

-- Multixacts, on more than one page of their offsets if those have 64 bits.
CREATE TABLE shared (id int) WITH (autovacuum_enabled = off);
INSERT INTO shared VALUES (1);
DO $$
BEGIN
  FOR i IN 1 .. 1100 LOOP
    PERFORM FROM shared FOR KEY SHARE;
    BEGIN
      PERFORM FROM shared FOR SHARE;
    EXCEPTION WHEN division_by_zero THEN NULL;
    END;
    COMMIT;
  END LOOP;
END
$$;
