# shellcheck shell=bash
# Runs cargo for another platform, with zig as the C compiler and linker. Sourced by `build`.

# with_rust_source VERSION DIR: copies the toolchain, and adds the source of its standard library.
with_rust_source() {
  local sysroot
  sysroot=$(rustc --print sysroot)
  from_conda --no-deps "rust-src=$1" "$2"
  # rustc finds its libraries relative to its real path, so symbolic links would not do.
  cp -al "$sysroot/bin" "$sysroot/lib" "$2" 2> /dev/null || cp -an "$sysroot/bin" "$sysroot/lib" "$2"
}

# use_rust TRIPLE...: gets the standard libraries from rustup. If that fails, or if STD=source,
# cargo compiles them, which is an unstable feature.
use_rust() {
  wants cargo "Rust builds the library (https://rustup.rs)"
  std_from_source=
  if [ "${STD:-}" = source ] || ! timeout 300 rustup target add "$@"; then
    cached rust with_rust_source "$(rustc --version | cut -d ' ' -f 2)"
    PATH=${tools:?}/rust/bin:$PATH
    std_from_source=1
    # Set for all targets: build scripts watch this variable, and the targets share them.
    export RUSTC_BOOTSTRAP=1
  fi
}

# cross SUBCOMMAND TARGET [ARGS...]: runs cargo on the command and the C library. The variable
# `rust_flag` adds a flag of rustc, and `cargo` and `target_dir` replace zig and its directory.
cross() {
  local subcommand=$1 target=$2 home=${CARGO_HOME:-$HOME/.cargo} flags
  shift 2
  # Panic messages contain source paths. The last prefix that matches applies.
  flags=("--remap-path-prefix=${root:?}=libring" "--remap-path-prefix=$home=cargo")
  flags+=("--remap-path-prefix=$(rustc --print sysroot)=rust")
  [ -z "${rust_flag:-}" ] || flags+=("$rust_flag")
  # A shared library cannot contain its own copy of musl.
  [[ $target != *-musl ]] || flags+=(-Ctarget-feature=-crt-static)
  if [ -n "$std_from_source" ] && [[ $target != x86_64-unknown-linux-gnu* ]]; then
    set -- -Zbuild-std "$@"
  fi
  # In one build, each would get the features that the other selects in their dependencies.
  local builds=('-p ring-ffi' '-p ring-cli') packages
  [ "$subcommand" != check ] || builds=("${builds[*]}")
  for packages in "${builds[@]}"; do
    # shellcheck disable=SC2086 # a list of words
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") \
      TARGET_CFLAGS="-g0 -ffile-prefix-map=$root=libring -ffile-prefix-map=$home=cargo" \
      CARGO_PROFILE_DIST_DEBUG=false CARGO_PROFILE_DIST_STRIP=symbols \
      CARGO_PROFILE_DIST_LTO=fat CARGO_PROFILE_DIST_CODEGEN_UNITS=1 \
      "${cargo:-cargo-zigbuild}" "$subcommand" --profile dist --locked \
      --config 'profile.dist.package."*".codegen-units=1' --manifest-path "$root/Cargo.toml" \
      --target-dir "${target_dir:-${cache:?}/cargo}" --target "$target" $packages "$@" || return
  done
}
