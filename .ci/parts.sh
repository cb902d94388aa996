# The parts of .ci/long: one function each. dist/ is built before a part starts.

# run NAME COMMAND... : a step of the current part, with time for a machine that is twice as slow
run() { step "$part.$1" 90 "${@:2}"; }

part_stack-oldest() { run tests node scripts/test-versions.mjs stack-oldest; }
part_stack-common() { run tests node scripts/test-versions.mjs stack-common; }
part_stack-recent() { run tests node scripts/test-versions.mjs stack-recent; }
part_stack-newest() { run tests node scripts/test-versions.mjs stack-newest; }
part_delayed-events() {
  run tests node scripts/test-versions.mjs delayed-events
  run ledger npx vitest run --project stress test/stress/delayed-events
}
part_peers() { run tests node scripts/test-versions.mjs 'peers-.*'; }
part_libraries() { run tests node scripts/test-versions.mjs 'libraries-.*'; }

# The mode selects the files that the gate leaves out, and the other broker of those that it runs on one.
part_real-brokers() {
  run tests env VITEST_MAX_WORKERS=6 npx vitest run --mode long \
    --project contract-real --project contract-jetstream --project faults-real --project faults-jetstream
}
part_e2e() {
  run mysql npm run -s server:install -- --mysql
  run tests env VITEST_MAX_WORKERS=3 npx vitest run --mode long --project e2e --project e2e-real
}
part_embedded() { run tests npx vitest run --project contract --project contract-embedded-jetstream --project faults; }
part_sql-store() { run tests env TEST_STORE=sql npx vitest run --project contract-real; }
part_sql-store-faults() { run tests env TEST_STORE=sql npx vitest run --project faults-real; }

part_stress() {
  run broker env TEST_ROUNDS=8 npx vitest run --project stress test/stress/broker
  run clusters npx vitest run --project stress test/stress/cluster test/stress/fail-over
  run parallel npx vitest run --project stress test/stress/contract-in-parallel
}
part_growth() { run tests npx vitest run --project stress test/stress/growth; }
part_soak() { run tests npx vitest run --project stress test/stress/soak; }

part_ordinary-days() {
  # The shares of checked events are asserted for exactly the first 50 seeds.
  run shares env TEST_SEEDS=1-50 npx vitest run --project unit test/unit/models/ordinary-days
  run more env TEST_SEEDS=51-1000 npx vitest run --project unit test/unit/models/ordinary-days
}
part_bad-days() { run tests env TEST_SEEDS=1-1000 npx vitest run --project unit test/unit/models/bad-days; }
part_traces() { run tests env TEST_SEEDS=1-80 npx vitest run --project differential; }
part_migrations() {
  run whole-move env TEST_SEEDS=1-4 npx vitest run --project faults-real test/faults/migrate/whole-move.real
  run restarts env TEST_SEEDS=1-9 npx vitest run --project faults-real test/faults/migrate/whole-move.restarts
  run positions env TEST_SEEDS=1-24 npx vitest run --project faults-real test/faults/migrate/positions
}

part_matrix-brokers() { run tests env MATRIX=', (stan|jetstream),' npx vitest run --project faults-real test/faults/matrix; }
part_matrix-databases() { run tests env MATRIX=', (postgres|mongodb),' npx vitest run --project faults-real test/faults/matrix; }

# The checker holds the whole history in memory, which takes over 100 MB for each minute.
part_nemesis() {
  run single node scripts/nemesis.mjs --minutes 5
  run ft node scripts/nemesis.mjs --minutes 5 --topology ft
}
part_nemesis-clusters() {
  run stan node scripts/nemesis.mjs --minutes 5 --topology cluster
  run jetstream node scripts/nemesis.mjs --minutes 5 --topology cluster --broker jetstream
}

part_ledgers() {
  run kills env TEST_ROUNDS=3 npx vitest run --project faults-real --project faults-jetstream test/faults/exactly-once
  run deploy env TEST_ROUNDS=3 npx vitest run --project faults-real --project faults-jetstream test/faults/rolling-deploy
}

part_grid() { run cells node scripts/release-grid.mjs "${grid_arguments[@]}"; }
part_installs() {
  run apps node scripts/test-consumers.mjs --all
  run commands node scripts/test-install-commands.mjs
}
part_images() { run tests npx vitest run --project stress test/stress/images; }
part_package() { run tests node scripts/test-released.mjs; }
part_site() { run pages bash -c 'cd site && npm ci && npm run build'; }
# This checks only that the benchmarks run: timings on a shared machine mean little.
part_benchmarks() { run quick node bench/run.mjs --quick; }
