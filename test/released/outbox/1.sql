CREATE SCHEMA IF NOT EXISTS nestjs_stan;
CREATE TABLE nestjs_stan.inbox (
  consumer text NOT NULL,
  message_id text NOT NULL,
  handled_at bigint NOT NULL
);
CREATE TABLE nestjs_stan.migrations (
  number integer NOT NULL,
  applied_at timestamp with time zone NOT NULL DEFAULT now()
);
CREATE TABLE nestjs_stan.outbox (
  "position" bigint NOT NULL GENERATED ALWAYS AS IDENTITY,
  service text NOT NULL,
  subject text NOT NULL,
  id text NOT NULL,
  key text,
  headers text NOT NULL,
  payload bytea NOT NULL,
  ttl_ms bigint,
  added_at bigint NOT NULL,
  due_at bigint,
  refusals integer NOT NULL DEFAULT 0,
  error text
) WITH (autovacuum_vacuum_scale_factor=0, autovacuum_vacuum_threshold=10000);
CREATE TABLE nestjs_stan.outbox_relays (
  service text NOT NULL,
  owner text NOT NULL,
  until timestamp with time zone NOT NULL
);
CREATE TABLE nestjs_stan.parked (
  consumer text NOT NULL,
  stream text NOT NULL,
  key text NOT NULL,
  version bigint NOT NULL,
  handler text NOT NULL,
  channel text NOT NULL,
  sequence bigint NOT NULL,
  stored_at bigint NOT NULL,
  headers text NOT NULL,
  payload bytea NOT NULL,
  parked_at bigint NOT NULL,
  attempts integer NOT NULL DEFAULT 0,
  not_before bigint NOT NULL DEFAULT 0,
  last_error text,
  due boolean NOT NULL DEFAULT false
);
CREATE TABLE nestjs_stan.versions (
  consumer text NOT NULL,
  stream text NOT NULL,
  key text NOT NULL,
  version bigint NOT NULL,
  parked_to bigint NOT NULL DEFAULT '-1'::integer
) WITH (fillfactor=70);
INSERT INTO nestjs_stan.migrations (number, applied_at) OVERRIDING SYSTEM VALUE VALUES ('1', '2026-12-25 23:19:52.714773+00');
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('4', 'orders', 'order:paid', 'behind-refused', 'o-1', 'stan-headers/1?id=behind-refused&key=o-1', E'\\x7b22746f74616c223a317d', NULL, '1798240792835', NULL, '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('2', 'orders', 'order:created', 'refused', 'o-1', 'stan-headers/1?id=refused&key=o-1', E'\\x7b226e6f7465223a22787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878227d', NULL, '1798240792823', '1798240793937', '1', 'the event for "order:created" has 611 bytes, but the server''s limit is 377; send a reference to the data, or raise the server''s max_payload');
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('6', 'orders', 'order:created', 'with-headers', 'o-2', 'stan-headers/1?id=with-headers&key=o-2&tenant=Zo%C3%AB+%26+Co&content-type=application%2Fjson', E'\\x7b2263697479223a224bc3b66c6e227d', NULL, '1798240792983', NULL, '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('8', 'orders', 'order:paid', 'binary', 'o-2', 'stan-headers/1?id=binary&key=o-2', E'\\x00ff275c0a80', NULL, '1798240793008', NULL, '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('10', 'orders', 'order:paid', 'after-binary', 'o-2', 'stan-headers/1?id=after-binary&key=o-2', E'\\x7b22746f74616c223a327d', NULL, '1798240793025', NULL, '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('11', 'orders', 'order:created', 'without-key', NULL, 'stan-headers/1?id=without-key', E'\\x7b226775657374223a747275657d', NULL, '1798240793030', NULL, '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('12', 'orders', 'order:expired', 'delayed', NULL, 'stan-headers/1?id=delayed&key=o-2&_due=4102444800000', E'\\x7b226f72646572223a226f2d32227d', NULL, '4102444800000', '4102444800000', '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('13', 'orders', 'order:expired', 'to-cancel', NULL, 'stan-headers/1?id=to-cancel&key=o-2&_due=4102444800000', E'\\x7b226f72646572223a226f2d32227d', NULL, '4102444800000', '4102444800000', '0', NULL);
SELECT setval(pg_get_serial_sequence('nestjs_stan.outbox', 'position'), (SELECT COALESCE(max("position"), 0) + 1 FROM nestjs_stan.outbox), false);
INSERT INTO nestjs_stan.outbox_relays (service, owner, until) OVERRIDING SYSTEM VALUE VALUES ('orders', '9697cff5-5556-4156-b40f-99806c15e3c2', '-infinity');
ALTER TABLE nestjs_stan.inbox ADD CONSTRAINT inbox_pkey PRIMARY KEY (consumer, message_id);
CREATE INDEX inbox_handled_at ON nestjs_stan.inbox USING btree (handled_at);
ALTER TABLE nestjs_stan.migrations ADD CONSTRAINT migrations_pkey PRIMARY KEY (number);
ALTER TABLE nestjs_stan.outbox ADD CONSTRAINT outbox_pkey PRIMARY KEY (id, "position");
CREATE INDEX outbox_ready ON nestjs_stan.outbox USING btree (service, "position") WHERE (due_at IS NULL);
CREATE INDEX outbox_due ON nestjs_stan.outbox USING btree (service, due_at) WHERE (due_at IS NOT NULL);
CREATE INDEX outbox_refused ON nestjs_stan.outbox USING btree (service, key) WHERE (error IS NOT NULL);
CREATE UNIQUE INDEX outbox_delayed ON nestjs_stan.outbox USING btree (service, subject, id) WHERE ((due_at IS NOT NULL) AND (error IS NULL));
ALTER TABLE nestjs_stan.outbox_relays ADD CONSTRAINT outbox_relays_pkey PRIMARY KEY (service);
ALTER TABLE nestjs_stan.parked ADD CONSTRAINT parked_pkey PRIMARY KEY (consumer, stream, key, version);
CREATE INDEX parked_early ON nestjs_stan.parked USING btree (consumer, parked_at) INCLUDE (stream, key, version) WHERE (NOT due);
CREATE INDEX parked_due ON nestjs_stan.parked USING btree (consumer, not_before) INCLUDE (stream, parked_at) WHERE due;
ALTER TABLE nestjs_stan.versions ADD CONSTRAINT versions_pkey PRIMARY KEY (consumer, stream, key);
CREATE OR REPLACE FUNCTION nestjs_stan.mark_due()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$ BEGIN
         UPDATE "nestjs_stan".parked SET due = true WHERE consumer = NEW.consumer AND stream = NEW.stream AND key = NEW.key
            AND version <= NEW.version + 1 AND NOT due; RETURN NULL; END $function$;
CREATE OR REPLACE FUNCTION nestjs_stan.outbox_add(p_service text, p_subject text, p_id text, p_key text, p_headers text, p_payload bytea, p_ttl_ms bigint, p_added_at bigint, p_due_at bigint, p_required_id text, p_previous_id text, OUT opened integer, OUT added integer, OUT transaction_id text)
 RETURNS record
 LANGUAGE plpgsql
AS $function$ BEGIN
       opened := 0; IF txid_current_if_assigned() = COALESCE(CAST(CAST(p_required_id AS text) AS bigint), txid_current_if_assigned())
    AND txid_status(CAST(CAST(p_previous_id AS text) AS bigint)) IS DISTINCT FROM 'aborted' THEN
         IF p_due_at IS NULL THEN INSERT INTO "nestjs_stan".outbox (service, subject, id, key, headers, payload, ttl_ms, added_at, due_at)
           VALUES (p_service, p_subject, p_id, p_key, p_headers, p_payload, p_ttl_ms, p_added_at, p_due_at); ELSE INSERT INTO "nestjs_stan".outbox (service, subject, id, key, headers, payload, ttl_ms, added_at, due_at)
           VALUES (p_service, p_subject, p_id, p_key, p_headers, p_payload, p_ttl_ms, p_added_at, p_due_at)
           ON CONFLICT (service, subject, id) WHERE due_at IS NOT NULL AND error IS NULL DO UPDATE SET headers = EXCLUDED.headers,
             payload = EXCLUDED.payload, ttl_ms = EXCLUDED.ttl_ms, added_at = EXCLUDED.added_at,
             due_at = EXCLUDED.due_at; END IF; PERFORM set_config('nestjs_stan.keys',
           CAST(CAST(COALESCE(NULLIF(current_setting('nestjs_stan.keys', true), ''), '0') AS bigint) | COALESCE(CAST(1 AS bigint) << (hashtext(p_key) & 63), 0) AS text), true); opened := 1; END
       IF; added := opened; transaction_id := txid_current(); END $function$;
CREATE OR REPLACE FUNCTION nestjs_stan.outbox_number()
 RETURNS trigger
 LANGUAGE plpgsql
 SET enable_seqscan TO 'off'
AS $function$
       DECLARE buckets bigint := CAST(COALESCE(NULLIF(current_setting('nestjs_stan.keys', true), ''), '0') AS bigint); BEGIN
       IF buckets <> 0 THEN
         PERFORM pg_advisory_xact_lock(726673617, b) FROM generate_series(0, 63) AS b
           WHERE (buckets >> b) & 1 = 1; PERFORM set_config('nestjs_stan.keys', '0', true); END IF; UPDATE "nestjs_stan".outbox
       SET position = DEFAULT WHERE ctid = NEW.ctid; RETURN NULL; END $function$;
CREATE TRIGGER mark_due AFTER INSERT OR UPDATE OF version ON nestjs_stan.versions FOR EACH ROW WHEN ((new.parked_to > new.version)) EXECUTE FUNCTION nestjs_stan.mark_due();
CREATE CONSTRAINT TRIGGER outbox_number AFTER INSERT ON nestjs_stan.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((new.key IS NOT NULL)) EXECUTE FUNCTION nestjs_stan.outbox_number();
