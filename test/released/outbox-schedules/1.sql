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
  parked_to bigint NOT NULL DEFAULT '-1'::integer,
  digest text
) WITH (fillfactor=70);
INSERT INTO nestjs_stan.migrations (number, applied_at) OVERRIDING SYSTEM VALUE VALUES ('1', '2027-01-09 22:57:50.408009+00');
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('1', 'reports', 'report.due', '4c085cae-9cde-4b99-b074-b9093281ce85', NULL, 'stan-headers/1?id=4c085cae-9cde-4b99-b074-b9093281ce85&_at=4102480800000', E'\\x7b2264656c61796564223a747275657d', NULL, '4102480800000', '4102480800000', '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('2', 'schedules of reports', 'report.due', 'fired', NULL, 'stan-headers/1?id=fired&_cron=0+9+1+1+*+UTC', E'\\x7b226e6f7465223a22787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878227d', NULL, '4102477200000', '4102477200000', '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('3', 'reports', 'report.due', 'fired@2099-01-01T09:00:00.000Z', NULL, 'stan-headers/1?id=fired%402099-01-01T09%3A00%3A00.000Z&_due=4070941200000', E'\\x7b226e6f7465223a22787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878787878227d', NULL, '4070941200000', '4083955201000', '1', 'the event for "report.due" has 611 bytes, but the server''s limit is 339; send a reference to the data, or raise the server''s max_payload');
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('4', 'schedules of reports', 'report.due', 'berlin', NULL, 'stan-headers/1?id=berlin&key=k-1&tenant=Zo%C3%AB+%26+Co&_cron=0+9+1+1+*+Europe%2FBerlin', E'\\x7b2263697479223a224bc3b66c6e227d', NULL, '4102473600000', '4102473600000', '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('5', 'schedules of reports', 'report.due', 'to-cancel', NULL, 'stan-headers/1?id=to-cancel&_cron=0+9+1+1+*+UTC', E'\\x7b226964223a22746f2d63616e63656c227d', NULL, '4102477200000', '4102477200000', '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('6', 'schedules of reports', 'report.due', 'to-replace', NULL, 'stan-headers/1?id=to-replace&_cron=0+9+1+1+*+UTC', E'\\x7b226964223a22746f2d7265706c616365227d', NULL, '4102477200000', '4102477200000', '0', NULL);
INSERT INTO nestjs_stan.outbox ("position", service, subject, id, key, headers, payload, ttl_ms, added_at, due_at, refusals, error) OVERRIDING SYSTEM VALUE VALUES ('7', 'schedules of reports', 'report.due', 'overdue', NULL, 'stan-headers/1?id=overdue&_cron=0+9+1+1+*+UTC', E'\\x7b226f766572647565223a747275657d', NULL, '1609491600000', '1609491600000', '0', NULL);
SELECT setval(pg_get_serial_sequence('nestjs_stan.outbox', 'position'), (SELECT COALESCE(max("position"), 0) + 1 FROM nestjs_stan.outbox), false);
INSERT INTO nestjs_stan.outbox_relays (service, owner, until) OVERRIDING SYSTEM VALUE VALUES ('heartbeat of reports', 'any relay', '2027-01-09 22:58:10.624941+00');
INSERT INTO nestjs_stan.outbox_relays (service, owner, until) OVERRIDING SYSTEM VALUE VALUES ('reports', '094359ce-3b58-4b74-987f-0eff50d78b54', '-infinity');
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
AS $function$
    DECLARE
      ignored text; BEGIN
      opened := 0; IF txid_current_if_assigned() = COALESCE(CAST(CAST(p_required_id AS text) AS bigint), txid_current_if_assigned())
    AND txid_status(CAST(CAST(p_previous_id AS text) AS bigint)) IS DISTINCT FROM 'aborted' THEN
        IF p_due_at IS NULL THEN
          INSERT INTO "nestjs_stan".outbox (service, subject, id, key, headers, payload, ttl_ms, added_at, due_at)
          VALUES (p_service, p_subject, p_id, p_key, p_headers, p_payload, p_ttl_ms, p_added_at, p_due_at); ELSE
          INSERT INTO "nestjs_stan".outbox (service, subject, id, key, headers, payload, ttl_ms, added_at, due_at)
          VALUES (p_service, p_subject, p_id, p_key, p_headers, p_payload, p_ttl_ms, p_added_at, p_due_at)
          ON CONFLICT (service, subject, id) WHERE due_at IS NOT NULL AND error IS NULL DO UPDATE SET
            headers = EXCLUDED.headers,
            payload = EXCLUDED.payload,
            ttl_ms = EXCLUDED.ttl_ms,
            added_at = EXCLUDED.added_at,
            due_at = EXCLUDED.due_at; END IF; ignored := set_config('nestjs_stan.keys', CAST(CAST(COALESCE(NULLIF(current_setting('nestjs_stan.keys', true), ''), '0') AS bigint) | COALESCE((CAST(1 AS bigint) << (hashtext(p_key) & 63)), 0) AS text), true); opened := 1; END IF; added := opened; transaction_id := txid_current(); END $function$;
CREATE OR REPLACE FUNCTION nestjs_stan.outbox_number()
 RETURNS trigger
 LANGUAGE plpgsql
 SET enable_seqscan TO 'off'
AS $function$
    DECLARE
      buckets bigint := CAST(COALESCE(NULLIF(current_setting('nestjs_stan.keys', true), ''), '0') AS bigint); ignored text; BEGIN
      IF current_setting('nestjs_stan.numbered', true) = 'on' THEN
        RETURN NULL; ELSIF buckets = (CAST(1 AS bigint) << (hashtext(NEW.key) & 63)) THEN
        ignored := pg_advisory_xact_lock(726673617, hashtext(NEW.key) & 63); ELSIF buckets <> 0 THEN
        FOR b IN 0..63 LOOP
          IF (buckets >> b) & 1 = 1 THEN
            ignored := pg_advisory_xact_lock(726673617, b); END IF; END LOOP; ignored := set_config('nestjs_stan.keys', '0', true); END IF; UPDATE "nestjs_stan".outbox SET position = DEFAULT WHERE ctid = NEW.ctid; RETURN NULL; END $function$;
CREATE OR REPLACE FUNCTION nestjs_stan.outbox_round(p_service text, p_owner text, p_lease_ms integer, p_renew_below_ms integer, p_transactions bigint[], p_acked_refs text[], p_acked_positions bigint[], p_except_refs text[], p_except_positions bigint[], p_limit integer, p_max_bytes bigint)
 RETURNS TABLE(o_ref text, o_subject text, o_key text, o_headers text, o_payload bytea, o_ttl_ms bigint, o_refusals integer)
 LANGUAGE plpgsql
 SET plan_cache_mode TO 'force_generic_plan'
 SET enable_seqscan TO 'off'
 SET enable_bitmapscan TO 'off'
 SET enable_sort TO 'off'
 SET jit TO 'off'
 SET lock_timeout TO '10000'
AS $function$
    DECLARE
      state record; ignored text; BEGIN
      IF current_setting('transaction_isolation') <> 'read committed' OR current_setting('transaction_read_only') = 'on' THEN
        RETURN; END IF; ignored := set_config('synchronous_commit', 'off', true); IF current_setting('transaction_timeout', true) = '0' THEN
        ignored := set_config('transaction_timeout', '10000', true); END IF; SELECT array_to_string(ARRAY(SELECT id FROM unnest(p_transactions) AS id
                                          WHERE txid_visible_in_snapshot(id, txid_current_snapshot())), ' ') AS ended,
                   CASE WHEN lease.owner = p_owner THEN 1 ELSE (SELECT 1 FROM "nestjs_stan".outbox AS event WHERE service = p_service AND due_at IS NULL ORDER BY position LIMIT 1) END AS ready,
                   CASE WHEN lease.owner IS NULL THEN 'free' WHEN lease.owner = p_owner THEN 'mine' ELSE 'other' END AS lease,
                   CAST(extract(epoch FROM lease.until - clock_timestamp()) * 1000 AS int) AS left_ms,
                   CAST(EXISTS (SELECT 1 FROM "nestjs_stan".outbox WHERE service = p_service AND error IS NOT NULL) AS int) AS refused
              FROM (SELECT 1) AS one
              LEFT JOIN "nestjs_stan".outbox_relays AS lease ON lease.service = p_service AND lease.until > clock_timestamp() INTO state; IF state.refused = 1 THEN
        RETURN; END IF; IF (state.lease = 'free' AND state.ready = 1) OR (state.lease = 'mine' AND state.left_ms < p_renew_below_ms) THEN
        WITH updated AS (
              UPDATE "nestjs_stan".outbox_relays SET owner = p_owner, until = clock_timestamp() + CAST(p_lease_ms AS int) * interval '1 millisecond' WHERE service = (
                SELECT service FROM "nestjs_stan".outbox_relays WHERE service = p_service AND (owner = p_owner OR until <= clock_timestamp())
                   FOR UPDATE SKIP LOCKED)
              RETURNING 1 AS acquired),
            inserted AS (
              INSERT INTO "nestjs_stan".outbox_relays (service, owner, until)
              SELECT CAST(p_service AS text), CAST(p_owner AS text), clock_timestamp() + CAST(p_lease_ms AS int) * interval '1 millisecond'
               WHERE NOT EXISTS (SELECT 1 FROM "nestjs_stan".outbox_relays WHERE service = p_service)
                  ON CONFLICT DO NOTHING
              RETURNING 1 AS acquired)
            SELECT acquired FROM updated UNION ALL SELECT acquired FROM inserted INTO ignored; state.lease := CASE WHEN FOUND THEN 'mine' ELSE 'other' END; END IF; IF p_acked_refs <> '{}' THEN
        DELETE FROM "nestjs_stan".outbox AS event WHERE service = p_service AND due_at IS NULL AND position = ANY (p_acked_positions) AND (concat_ws('/', position, added_at, hashtextextended(subject || ' ' || headers, 0)) IN (SELECT unnest(p_acked_refs))) IS TRUE; END IF; IF state.lease = 'mine' THEN
        RETURN QUERY SELECT concat_ws('/', position, added_at, hashtextextended(subject || ' ' || headers, 0)) AS ref, ':' || subject AS subject, ':' || key AS key, headers, payload, ttl_ms, refusals FROM (
              SELECT *, sum(octet_length(payload)) OVER (ORDER BY position) - octet_length(payload) AS bytes_before FROM (
                SELECT * FROM "nestjs_stan".outbox AS event WHERE service = p_service AND due_at IS NULL
                   AND (position NOT IN (SELECT unnest(p_except_positions))
                        OR concat_ws('/', position, added_at, hashtextextended(subject || ' ' || headers, 0)) NOT IN (SELECT unnest(p_except_refs)))
                   AND NOT EXISTS (SELECT 1 FROM "nestjs_stan".outbox WHERE service = p_service AND error IS NOT NULL)
                 ORDER BY position LIMIT p_limit) AS batch) AS sized
             WHERE bytes_before < CAST(p_max_bytes AS bigint) ORDER BY position; IF NOT FOUND AND p_except_refs = '{}' THEN
          UPDATE "nestjs_stan".outbox_relays SET until = '-infinity' WHERE service = (
              SELECT service FROM "nestjs_stan".outbox_relays WHERE service = p_service AND owner = p_owner FOR UPDATE SKIP LOCKED); state.lease := 'free'; END IF; END IF; o_ref := state.lease; o_subject := state.ended; RETURN NEXT; END $function$;
CREATE TRIGGER mark_due AFTER INSERT OR UPDATE OF version ON nestjs_stan.versions FOR EACH ROW WHEN ((new.parked_to > new.version)) EXECUTE FUNCTION nestjs_stan.mark_due();
CREATE CONSTRAINT TRIGGER outbox_number AFTER INSERT ON nestjs_stan.outbox DEFERRABLE INITIALLY DEFERRED FOR EACH ROW WHEN ((new.key IS NOT NULL)) EXECUTE FUNCTION nestjs_stan.outbox_number();
