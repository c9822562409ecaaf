name: Set up
description: Selects the Rust version in Cargo.toml, and installs micromamba. The scripts install everything else.
runs:
  using: composite
  steps:
    # The lints and the cost guard's baseline depend on the compiler's version.
    - shell: bash
      run: |
        version=$(awk -F'"' '/^rust-version/ { print $2 }' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt --no-self-update
        echo "RUSTUP_TOOLCHAIN=$version" >>"$GITHUB_ENV"
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
