# Installs the tools that scripts/package and scripts/test-packages need. Source this file after scripts/lib.sh.
# shellcheck shell=bash

export PIP_DISABLE_PIP_VERSION_CHECK=1

# require_debian PACKAGE...: installs the missing Debian packages, or lists them if that is not possible.
require_debian() {
  local package missing=()
  command -v dpkg-query >/dev/null || die "this script needs Debian or Ubuntu"
  for package in "$@"; do
    is_installed "$package" || missing+=("$package")
  done
  [ ${#missing[@]} -gt 0 ] || return 0
  install_optional "${missing[@]}"
  for package in "${missing[@]}"; do
    is_installed "$package" || die "packages are missing; install them with: sudo apt-get install ${missing[*]}"
  done
}

is_installed() { [ "$(dpkg-query --show --showformat '${db:Status-Status}' "$1" 2>/dev/null)" = installed ]; }

# require_python FILE: sets VENV to a cached virtual environment with the requirements in FILE.
require_python() {
  VENV=$CACHE/packaging-$({ python3 --version; cat "$1"; } | cksum | cut -d' ' -f1)
  [ ! -e "$VENV/complete" ] || return 0
  say "installing the Python tools in $VENV"
  python3 -m venv "$VENV" || die "could not create a virtual environment; install python3-venv"
  "$VENV/bin/pip" install --quiet --no-compile --requirement "$1"
  touch "$VENV/complete"
}

# install_conda PROGRAM PACKAGE: sets CONDA_BIN to a cached directory that contains PROGRAM from conda-forge.
install_conda() {
  local client dir=$CACHE/conda-${2/=/-}
  if [ ! -x "$dir/bin/$1" ]; then
    client=$(command -v micromamba || command -v mamba || command -v conda) ||
      die "$1 is missing; install it, or install micromamba so that this script can"
    say "installing $2 from conda-forge into $dir"
    timeout 600 "$client" create --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "$2" >&2
  fi
  CONDA_BIN=$dir/bin
}

# require_conda PROGRAM PACKAGE: puts PROGRAM on the PATH, from conda-forge unless it is already installed.
require_conda() {
  ! command -v "$1" >/dev/null || return 0
  install_conda "$@"
  PATH=$PATH:$CONDA_BIN
}
