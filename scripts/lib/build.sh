# Builds the workspace with the native libraries that scripts/setup prepares.

JEMALLOC_ARCHIVE=$CACHE/jemalloc/libjemalloc.a

# A wrapper that was set before, such as sccache, is called by ours.
case ${RUSTC_WRAPPER:-} in */scripts/rustc) ;; *) export MUSTER_RUSTC_WRAPPER=${RUSTC_WRAPPER:-} ;; esac
export RUSTC_WRAPPER=$ROOT/scripts/rustc

# The version of a crate in Cargo.lock, e.g. `locked_version librocksdb-sys`.
locked_version() {
  awk -v name="$1" '$1 == "name" && $3 == "\"" name "\"" { getline; gsub(/"/, "", $3); print $3; exit }' "$ROOT/Cargo.lock"
}

# Flags the archive is built with; part of its cache key.
rocksdb_flags() {
  local flags="-O2 -std=c++20"
  case $(uname -m) in
    x86_64) flags="$flags -msse4.2 -mpclmul" ;;       # hardware CRC-32C
    aarch64) flags="$flags -march=armv8-a+crc+crypto" ;;
  esac
  echo "$flags"
}

rocksdb_dir() {
  local key
  key=$(printf '%s\n' "$(locked_version librocksdb-sys)" "$(${CXX:-c++} --version 2>/dev/null | head -n 1)" "$(rocksdb_flags)" | checksum)
  echo "$CACHE/rocksdb-$(locked_version librocksdb-sys | tr '+' '-')-$key"
}

# The version of RocksDB inside the librocksdb-sys crate, such as 11.8.1.
rocksdb_version() { locked_version librocksdb-sys | cut -d+ -f2; }
conda_rocksdb_dir() { echo "$CACHE/conda/rocksdb-$(rocksdb_version)"; }
prebuilt_allowed() { [ "${MUSTER_NATIVE:-prebuilt}" != source ]; }

# Runs cargo build with these options. On a terminal, one line shows the progress, below any warnings and errors.
build() {
  local options=(--release --locked --manifest-path "$ROOT/Cargo.toml" "$@")
  if [ ! -t 2 ]; then
    cargo build "${options[@]}"
    return
  fi
  local line count=0 total
  total=$(cargo tree --locked --manifest-path "$ROOT/Cargo.toml" --workspace --prefix none | awk '{ print $1, $2 }' | sort -u | grep -c .)
  cargo build "${options[@]}" --color always 2>&1 | while IFS= read -r line; do
    case $line in
      *'   Compiling'*)
        count=$((count + 1))
        printf '\r\033[K    %s of at most %s crates: %s' "$count" "$total" "${line#*Compiling}" >&2
        ;;
      *) printf '\r\033[K%s\n' "$line" >&2 ;;
    esac
  done
}

# build_programs NAME...: builds these binaries of the workspace.
# With an example, cargo gives the dependencies the features that the tests need, so scripts/test compiles none again.
build_programs() {
  build --workspace "${@/#/--bin=}" --example first_worker
}

# Builds binaries and tests in one invocation, so that each dependency is compiled once.
build_all() {
  say "building the muster binary and all tests in $CARGO_TARGET_DIR"
  build --workspace --bins --tests --example conformance
}

# Points cargo at the native libraries that scripts/setup prepared. Without them, the crates compile their own copies.
#
# Prebuilt libraries save about half of the first build, but they are a few percent slower and tie the binary to this machine.
# Releases and benchmarks therefore set MUSTER_NATIVE=source.
use_native_libraries() {
  local headers
  unset ROCKSDB_LIB_DIR ROCKSDB_STATIC JEMALLOC_OVERRIDE
  # Some packages of libclang omit Clang's own headers, such as stddef.h. The compiler's headers can replace them.
  if [ -z "${BINDGEN_EXTRA_CLANG_ARGS:-}" ] && headers=$(${CXX:-c++} -print-file-name=include 2>/dev/null); then
    export BINDGEN_EXTRA_CLANG_ARGS="-ffreestanding -idirafter '$headers'"
  fi
  if prebuilt_allowed && [ -e "$(conda_rocksdb_dir)/complete" ]; then
    ROCKSDB_LIB_DIR=$(conda_rocksdb_dir)/lib
    export ROCKSDB_LIB_DIR
  elif [ -s "$(rocksdb_dir)/librocksdb.a" ]; then
    ROCKSDB_LIB_DIR=$(rocksdb_dir)
    export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
  fi
  if prebuilt_allowed && [ -s "$JEMALLOC_ARCHIVE" ]; then
    export JEMALLOC_OVERRIDE=$JEMALLOC_ARCHIVE
  fi
}

RELEASE_0_2=db30a21b
RELEASE_0_3=87640c0f
RELEASE_0_4=b0de5281
export RELEASE_0_2 RELEASE_0_3 RELEASE_0_4

# release_binary COMMIT: prints the path of that release's binary, which it builds on first use.
release_binary() {
  local binary=$CACHE/release-$1/muster source=$CACHE/release-$1/source
  if [ ! -x "$binary" ]; then
    git -C "$ROOT" cat-file -e "$1" 2>/dev/null || die "commit $1 is not in this clone; run git fetch --unshallow"
    say "building the release at commit $1"
    mkdir -p "$source"
    git -C "$ROOT" archive "$1" | tar -x -C "$source" || return
    # A separate target directory, so that the old binary cannot replace the one under test.
    (cd "$source" && cargo build --release --locked --quiet --bin muster --target-dir target) || return
    mv "$source/target/release/muster" "$binary" || return
    rm -rf "$source"
  fi
  echo "$binary"
}

# release_sdks COMMIT: prints the directory of that release's SDKs, which it builds on first use. The TypeScript SDK uses the
# compiler and libraries of its own lock file.
release_sdks() {
  local sdks=$CACHE/release-$1/locked-sdks
  if [ ! -e "$sdks/complete" ]; then
    git -C "$ROOT" cat-file -e "$1" 2>/dev/null || die "commit $1 is not in this clone; run git fetch --unshallow"
    mkdir -p "$sdks"
    git -C "$ROOT" archive "$1:sdks" python/src typescript | tar -x -C "$sdks" || return
    in_directory "$sdks/typescript" with_deadline npm ci --ignore-scripts --no-audit --no-fund --loglevel error >&2 || return
    in_directory "$sdks/typescript" node_modules/.bin/tsc >&2 || return
    touch "$sdks/complete"
  fi
  echo "$sdks"
}

# setup [TOOL...]: installs what the build needs and selects the native libraries. The list of missing tools includes these.
setup() {
  "$ROOT/scripts/setup" "$@"
  use_cached_tools
  use_native_libraries
}

# Exports MUSTER_BIN, the absolute path of the server under test.
require_server() {
  MUSTER_BIN=$(absolute "${MUSTER_BIN:-$CARGO_TARGET_DIR/release/muster}")
  [ -x "$MUSTER_BIN" ] || die "no server binary at $MUSTER_BIN; run scripts/check build, or set MUSTER_BIN"
  export MUSTER_BIN
}
