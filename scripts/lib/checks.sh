# The commands of the stages in stages.txt. They run in the root of the checkout.

# Installs the tools in MUSTER_TOOLS and the libraries that use them, so that concurrent stages have nothing to install in common.
prepare_tools() {
  local dir
  install_tools $MUSTER_TOOLS
  if [[ $MUSTER_TOOLS = *python* ]] && has python; then use_python; fi
  if [[ $MUSTER_TOOLS = *node* ]] && has node; then
    scripts/sdk-typescript build
    for dir in sdks/typescript/test/runners tests/sqs/consumer crates/muster-dashboard/ui; do use_node_modules "$ROOT/$dir"; done
  fi
}

check_format() {
  cargo fmt --all --check
  cargo fmt --manifest-path tests/bench-peers/Cargo.toml --check
  cargo fmt --manifest-path tests/mutants/Cargo.toml --check
}

clippy() { cargo clippy --release --all-targets --quiet "$@" -- -D warnings; }

lint_rust() {
  clippy --locked --workspace --features muster-client/opentelemetry
  # Not with the workspace: a server must not have failpoints.
  clippy --locked --package muster-failpoint --features failpoints
}

lint_shell() {
  find scripts .ci -type f ! -name '*.txt' -exec shellcheck --severity=warning --shell=bash {} +
  shellcheck --external-sources --exclude=SC2119 scripts/{package,test-packages} packaging/man/commands \
    packaging/debian/{postinst,prerm,postrm} tests/packages/isolated
}

# cargo_test OPTION... -- FILTER...: runs Rust tests with cargo-nextest, or else with `cargo test`.
cargo_test() {
  # The manual's examples find the test server through MUSTER_BIN, as an application's tests do.
  require_server
  set -- --release --locked --workspace --lib --bins --tests "$@"
  if has cargo-nextest; then
    # One more than there are processors, since tests with clusters mostly wait.
    NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$(($(processors) + 1))} cargo nextest run "$@"
  else
    say "cargo-nextest is not installed, so the tests run one at a time; to install it, run: cargo install --locked cargo-nextest"
    cargo test --no-fail-fast --quiet "$@" --test-threads=1
  fi
}

# Like cargo_test, but skips the tests whose tools are missing.
test_rust() {
  local name
  [[ " $* " = *" -- "* ]] || set -- "$@" --
  if can_run "the test of backups in S3" python; then use_python; else set -- "$@" --skip backup_and_restore_work_with_s3; fi
  can_run "the tests of full disks and separate hosts" root ip || set -- "$@" --skip full_disk:: --skip mount_point:: --skip machines::
  can_run "the tests without /proc and as process 1" namespaces || set -- "$@" --skip without_proc:: --skip as_pid_1_
  can_run "the test of muster top" script || set -- "$@" --skip top_survives_failover
  can_run "the test of the polling workers in the manual" jq || set -- "$@" --skip example_workers_in_manual
  if can_run "the outbox tests" postgres openssl; then
    can_run "the outbox tests with a pooler" pgbouncer || set -- "$@" --skip poolers::
  else
    for name in $(cargo test --release --locked --workspace --quiet --test outbox -- --list | sed -n 's/: test$//p'); do
      set -- "$@" --skip "$name"
    done
  fi
  cargo_test "$@"
}

test_scripts() {
  use_python
  pytest --quiet -p no:cacheprovider tests/scripts
}

simulate() { "$CARGO_TARGET_DIR/release/muster-sim" run --seeds "$1" --threads 2 --shrink; }

chaos() {
  can_run "the faults blackhole and loss" root ip nft || true
  "$CARGO_TARGET_DIR/release/muster-chaos" "$@"
}

check_dependencies() {
  cargo deny --locked check
  cargo deny --manifest-path tests/bench-peers/Cargo.toml check --config deny.toml
}

check_rustdoc() {
  RUSTDOCFLAGS="-D warnings" cargo doc --release --locked --workspace --no-deps --quiet
  cargo test --release --locked --workspace --doc --quiet
}

# Tests the Cargo features that the ordinary build omits.
test_features() {
  cargo test --release --locked --package muster-failpoint --features failpoints --quiet
  cargo test --release --locked --workspace --features muster-client/opentelemetry --test spans --quiet
}

# check_crate DIRECTORY: lints and tests a crate outside the workspace.
check_crate() {
  clippy --manifest-path "$1/Cargo.toml"
  cargo test --release --manifest-path "$1/Cargo.toml" --quiet
}

check_mutator() {
  cp Cargo.lock tests/mutants/Cargo.lock
  check_crate tests/mutants
}

# upgrade_from COMMIT: upgrades a cluster of that release under load.
upgrade_from() {
  local old
  old=$(release_binary "$1")
  require_server
  use_python
  python tests/released/mixed.py "$old" "$MUSTER_BIN"
  if [[ $1 = "$RELEASE_0_4" ]]; then python tests/released/stuck.py "$old" "$MUSTER_BIN"; fi
}
