# Detects the tools of tools.txt.

# has TOOL: a tool is a program on the PATH, unless a function has_TOOL detects it. That function may export the tool's location.
has() {
  local detector=has_${1//[.-]/_}
  if declare -F "$detector"; then "$detector"; else command -v "$1"; fi >/dev/null 2>&1
}

# missing TOOL...: prints the tools that this machine lacks, once each and in the order of tools.txt.
missing() {
  local tool
  for tool in $(rows tools | cut -d' ' -f1); do
    if [[ " $* " = *[[:space:]]"$tool"[[:space:]]* ]] && ! has "$tool"; then echo "$tool"; fi
  done
}

# can_run CHECK TOOL...: succeeds if all the tools are present, and otherwise reports the check as skipped.
can_run() {
  local check=$1 tool needs=
  shift
  for tool; do
    has "$tool" || needs=${needs:+$needs; }$(field tools "$tool" 2)
  done
  [ -n "$needs" ] || return 0
  skip "$check (missing: $needs)"
  return 1
}

has_compiler() {
  command -v ar && echo '#include <span>' | ${CXX:-c++} -std=c++20 -E -x c++ -
}

is_loadable() { [ -f "$1" ] && [[ $(ldd "$1") != *"=> not found"* ]]; }

# contains_libclang DIRECTORY...
contains_libclang() {
  local dir file
  for dir; do
    for file in "$dir"/libclang{.dylib,.*.dylib,.so*,-[0-9]*.so*}; do
      ! is_loadable "$file" || return 0
    done
  done
  return 1
}

# Searches where bindgen does.
has_libclang() {
  local prefix IFS=:
  if [ -n "${LIBCLANG_PATH:-}" ]; then
    is_loadable "$LIBCLANG_PATH" || contains_libclang "$LIBCLANG_PATH"
    return
  fi
  if prefix=$("${LLVM_CONFIG_PATH:-llvm-config}" --prefix) && contains_libclang "$prefix"/{bin,lib,lib64}; then return 0; fi
  if prefix=$(xcode-select --print-path) && contains_libclang "$prefix"{,/Toolchains/XcodeDefault.xctoolchain}/usr/lib; then return 0; fi
  contains_libclang ${LD_LIBRARY_PATH:-} ${LIBRARY_PATH:-} /usr/local/llvm*/lib* /usr{,/local}/lib*{,/*,/*/*}/
}

system_jemalloc() { ${CXX:-c++} -print-file-name=libjemalloc_pic.a; }
has_jemalloc() { [ -s "$(system_jemalloc)" ]; }

# find_python MINOR: prints an interpreter of at least that version. PYTHON overrides the search, which prefers the versions for
# which every pinned library has a wheel.
find_python() {
  local python candidates=(python3.12 python3.13 python3 python3.11)
  [ -z "${PYTHON:-}" ] || candidates=("$PYTHON")
  for python in "${candidates[@]}"; do
    "$python" -c "import ensurepip, sys; assert sys.version_info >= (3, $1); print(sys.executable)" 2>/dev/null && return 0
  done
  return 1
}

has_python() { find_python 11; }
has_python3_12() { find_python 12; }
has_node() { command -v npm && node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'; }

# The tests need all programs in one directory, but the PATH may have links to only some of them.
has_postgres() {
  local dir
  for dir in "${MUSTER_POSTGRES_BIN:-}" "$(dirname "$(command -v postgres)")" "$(pg_config --bindir)" \
    /usr/lib/postgresql/*/bin /usr/pgsql-*/bin {/opt/homebrew,/usr/local}/opt/postgresql*/bin; do
    if ls "$dir"/{initdb,pg_basebackup,psql} && "$dir/postgres" --version | awk '{ ok = $3 + 0 >= 14 } END { exit !ok }'; then
      export MUSTER_POSTGRES_BIN=$dir
      return 0
    fi
  done
  return 1
}

has_chromium() {
  local browser
  for browser in "${MUSTER_CHROMIUM:-chromium}" chromium-browser google-chrome google-chrome-stable \
    /Applications/{Chromium,"Google Chrome"}.app/Contents/MacOS/*; do
    if browser=$(command -v "$browser"); then
      export MUSTER_CHROMIUM=$browser
      return 0
    fi
  done
  return 1
}

conda_client() { type -P micromamba || type -P mamba || type -P conda || type -P "${MAMBA_EXE:-${CONDA_EXE:-conda}}"; }
has_conda() { conda_client; }
has_prometheus() { command -v prometheus && command -v promtool; }
has_haproxy() { haproxy -cc 'version_atleast(2.6)'; }
# macOS has LibreSSL under this name, which lacks options that the tests use.
has_openssl() { [[ $(openssl version) = OpenSSL* ]]; }
# Root in an unprivileged container cannot mount file systems or create network namespaces.
has_root() { [ "$(id -u)" = 0 ] && unshare --mount --net true; }
has_namespaces() { unshare --user --map-root-user --pid --fork true; }
has_debian() { command -v dpkg-query && command -v apt-get; }
has_x86_64() { [ "$(uname -m)" = x86_64 ]; }
