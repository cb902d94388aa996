/** Dumps a Postgres schema as SQL: tables, identities, rows, constraints, indexes, functions and triggers. */
export async function dumpSchema(client, schema) {
  const rowsOf = async (sql, values = [schema]) => (await client.query(sql, values)).rows;
  const tables = await rowsOf(
    `SELECT c.oid, format('%I.%I', n.nspname, c.relname) AS name, c.reloptions AS options
       FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
      WHERE n.nspname = $1 AND c.relkind = 'r' ORDER BY c.relname`,
  );
  const made = [`CREATE SCHEMA IF NOT EXISTS ${schema};`];
  const filled = [];
  const constrained = [];
  for (const { oid, name, options } of tables) {
    const columns = await rowsOf(
      `SELECT quote_ident(attname) AS name, quote_literal(attname) AS literal, attidentity AS identity,
              concat_ws(' ', quote_ident(attname), format_type(atttypid, atttypmod), CASE WHEN attnotnull THEN 'NOT NULL' END,
                        CASE attidentity WHEN 'a' THEN 'GENERATED ALWAYS AS IDENTITY' END,
                        'DEFAULT ' || pg_get_expr(d.adbin, d.adrelid)) AS definition
         FROM pg_attribute LEFT JOIN pg_attrdef d ON d.adrelid = attrelid AND d.adnum = attnum
        WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped ORDER BY attnum`,
      [oid],
    );
    const settings = options === null ? '' : ` WITH (${options.join(', ')})`;
    made.push(`CREATE TABLE ${name} (\n  ${columns.map(({ definition }) => definition).join(',\n  ')}\n)${settings};`);
    const names = columns.map((column) => column.name);
    const rows = await rowsOf(
      `SELECT concat_ws(', ', ${names.map((column) => `quote_nullable(${column}::text)`).join(', ')}) AS row FROM ${name}`,
      [],
    );
    for (const { row } of rows)
      filled.push(`INSERT INTO ${name} (${names.join(', ')}) OVERRIDING SYSTEM VALUE VALUES (${row});`);
    for (const { name: column, literal } of columns.filter(({ identity }) => identity === 'a'))
      filled.push(
        `SELECT setval(pg_get_serial_sequence('${name}', ${literal}), (SELECT COALESCE(max(${column}), 0) + 1 FROM ${name}), false);`,
      );
    const constraints = await rowsOf(
      `SELECT quote_ident(conname) AS name, pg_get_constraintdef(oid) AS definition FROM pg_constraint
        WHERE conrelid = $1 AND contype NOT IN ('n', 't') ORDER BY contype = 'f', conname`,
      [oid],
    );
    for (const constraint of constraints)
      constrained.push(`ALTER TABLE ${name} ADD CONSTRAINT ${constraint.name} ${constraint.definition};`);
    const indexes = await rowsOf(
      `SELECT pg_get_indexdef(indexrelid) AS definition FROM pg_index
        WHERE indrelid = $1 AND NOT EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid)`,
      [oid],
    );
    constrained.push(...indexes.map(({ definition }) => `${definition};`));
  }
  // Foreign keys need the keys that they name.
  constrained.sort((one, other) => one.includes('FOREIGN KEY') - other.includes('FOREIGN KEY'));
  const functions = await rowsOf(
    `SELECT pg_get_functiondef(oid) AS definition FROM pg_proc WHERE pronamespace = $1::regnamespace ORDER BY proname`,
  );
  const triggers = await rowsOf(
    `SELECT pg_get_triggerdef(oid) AS definition FROM pg_trigger WHERE tgrelid = ANY ($1) AND NOT tgisinternal ORDER BY tgname`,
    [tables.map(({ oid }) => oid)],
  );
  // After the rows, which a trigger would change.
  const code = [...functions, ...triggers].map(({ definition }) => `${definition.trim()};`);
  return `${[...made, ...filled, ...constrained, ...code].join('\n')}\n`;
}
