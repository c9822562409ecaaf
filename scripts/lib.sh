# Functions and variables shared by all scripts. Source this file; do not run it.
# It sets ROOT, CACHE, and the variables that make cargo link the native libraries that scripts/setup prepares.

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
CACHE=${MUSTER_CACHE:-$HOME/.cache/muster}
JEMALLOC_ARCHIVE=$CACHE/jemalloc/libjemalloc.a
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$ROOT/target}
# Randomised tests make the same choices in every run, unless MUSTER_SEED selects others.
export PROPTEST_RNG_SEED=${MUSTER_SEED:-1}

# A wrapper that was set before, such as sccache, is called by ours.
case ${RUSTC_WRAPPER:-} in */scripts/rustc) ;; *) export MUSTER_RUSTC_WRAPPER=${RUSTC_WRAPPER:-} ;; esac
export RUSTC_WRAPPER=$ROOT/scripts/rustc

say() { printf '\033[1m==>\033[0m %s\n' "$*" >&2; }
die() { printf 'error: %s\n' "$*" >&2; exit 1; }

# took START: seconds since START as "3 min 12 s".
took() {
  local s=$(($(date +%s) - $1))
  if [ "$s" -ge 60 ]; then echo "$((s / 60)) min $((s % 60)) s"; else echo "$s s"; fi
}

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
  key=$(printf '%s\n' "$(locked_version librocksdb-sys)" "$(${CXX:-g++} --version 2>/dev/null | head -n 1)" "$(rocksdb_flags)" | cksum | cut -d' ' -f1)
  echo "$CACHE/rocksdb-$(locked_version librocksdb-sys | tr '+' '-')-$key"
}

# The version of RocksDB inside the librocksdb-sys crate, such as 11.8.1.
rocksdb_version() { locked_version librocksdb-sys | cut -d+ -f2; }
conda_rocksdb_dir() { echo "$CACHE/rocksdb-conda-$(rocksdb_version)"; }
prebuilt_allowed() { [ "${MUSTER_NATIVE:-prebuilt}" != source ]; }

# cargo build with these options. At a terminal one line says how far it is, and warnings and errors stand above it.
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

# Installs Debian packages that the project can do without. Does nothing unless it runs as root.
install_optional() {
  if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; then
    say "installing $*"
    { apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@"; } >/dev/null ||
      say "could not install $*; continuing without it"
  fi
}

# skip REASON: reports a check that this machine cannot run. Continuous integration must run every check, so it fails instead.
skip() {
  [ "${CI:-}" != true ] || die "cannot skip a check in continuous integration: $*"
  say "SKIPPED: $*"
}

# Runs the cost guard, whose baseline holds only for x86_64.
check_job_cost() {
  if [ "$(uname -m)" = x86_64 ]; then
    say "instructions, allocations and log bytes per job"
    "$ROOT/scripts/job-cost"
  else
    skip "the cost guard, because its baseline is for x86_64"
  fi
}

# install_for_tests PROGRAM PACKAGE: installs a program that some tests need, if possible.
install_for_tests() {
  command -v "$1" >/dev/null || install_optional "$2"
}

# Whether tests can mount file systems and create network namespaces.
is_privileged() {
  [ "$(id -u)" = 0 ] && unshare --mount --net true 2>/dev/null
}

# Puts moto_server on the PATH, installing it if necessary.
require_moto() {
  local venv
  venv=$CACHE/moto-$({ "${PYTHON:-python3}" --version; cat "$ROOT/tests/requirements.txt"; } | cksum | cut -d' ' -f1)
  if [ ! -e "$venv/exported/moto_server" ]; then
    say "installing an S3 server in $venv"
    "${PYTHON:-python3}" -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --requirement "$ROOT/tests/requirements.txt"
    # Only this program, so that the environment's interpreter does not replace the system's.
    mkdir -p "$venv/exported"
    ln -sf ../bin/moto_server "$venv/exported/moto_server"
  fi
  PATH=$venv/exported:$PATH
}

has_node() {
  command -v npm >/dev/null && node -e 'process.exit(parseInt(process.versions.node) < 20 ? 1 : 0)' 2>/dev/null
}

# Puts Node.js 20 or later on the PATH, installing it if necessary.
require_node() {
  has_node || PATH=$CACHE/nodejs/bin:$PATH
  if ! has_node && command -v micromamba >/dev/null; then
    say "installing Node.js from conda-forge"
    micromamba create -q -y -p "$CACHE/nodejs" -c conda-forge 'nodejs>=20' >/dev/null
  fi
  has_node || install_optional nodejs npm
  has_node || die "Node.js 20 or later and npm are required"
}

# Installs the npm dependencies of the package in the current directory if they are missing or out of date.
install_node_modules() {
  if [ ! node_modules/.package-lock.json -nt package-lock.json ]; then
    npm ci --ignore-scripts --no-audit --no-fund
    touch node_modules/.package-lock.json
  fi
}

# Installs Chromium unless a browser that the tests accept is on the PATH.
require_chromium() {
  command -v chromium chromium-browser google-chrome >/dev/null || install_optional chromium fonts-dejavu-core
  command -v chromium chromium-browser google-chrome >/dev/null || die "Chromium is required (Debian: apt-get install chromium)"
}

# Prints the directory of the PostgreSQL server programs, if version 14 or later is installed.
find_postgres() {
  local dir on_path
  on_path=$(command -v postgres) && on_path=$(dirname "$(readlink -f "$on_path")")
  for dir in "${MUSTER_POSTGRES_BIN:-}" "$on_path" /usr/lib/postgresql/*/bin "$CACHE/postgres/bin"; do
    if [ -x "$dir/initdb" ] && "$dir/postgres" --version 2>/dev/null | awk '{ ok = $3 + 0 >= 14 } END { exit !ok }'; then
      echo "$dir"
      return
    fi
  done
  return 1
}

# Exports MUSTER_POSTGRES_BIN, the directory that contains initdb and postgres, installing PostgreSQL if necessary.
# Debian's package is preferred: root must run the server as another user, who usually cannot read root's cache.
require_postgres() {
  find_postgres >/dev/null || install_optional postgresql
  if ! find_postgres >/dev/null && command -v micromamba >/dev/null; then
    say "installing PostgreSQL from conda-forge"
    micromamba create -q -y -p "$CACHE/postgres" -c conda-forge 'postgresql>=14' >/dev/null
  fi
  MUSTER_POSTGRES_BIN=$(find_postgres) || die "PostgreSQL 14 or later is required; install it or set MUSTER_POSTGRES_BIN"
  export MUSTER_POSTGRES_BIN
}

# Points cargo at the native libraries that scripts/setup prepared. Without them, the crates compile their own copies.
#
# Prebuilt libraries save about half of the first build, but they are a few percent slower and tie the binary to this machine.
# Releases and benchmarks therefore set MUSTER_NATIVE=source.
use_native_libraries() {
  unset ROCKSDB_LIB_DIR ROCKSDB_STATIC JEMALLOC_OVERRIDE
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
export RELEASE_0_2 RELEASE_0_3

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

# Installs what the build needs and selects the native libraries.
setup() {
  "$ROOT/scripts/setup"
  use_native_libraries
}

use_native_libraries
