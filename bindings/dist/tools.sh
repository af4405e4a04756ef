# shellcheck shell=bash
# shellcheck disable=SC2034
# The platforms of a release, and the pinned tools that build it. Sourced by `build`,
# tests/packages/dist and bench/peers.sh, after they set `root` to the checkout.

PLATFORMS=(linux-x64-gnu linux-arm64-gnu linux-x64-musl)
GLIBC=2.17
PYTHON_TOOLS=(
  ziglang==0.15.2 cargo-zigbuild==0.24.1 auditwheel==6.8.2 cffi==2.1.1 setuptools==80.9.0
  wheel==0.48.0 patchelf==0.19.3.0
)

cache=${root:?}/target/dist
tools=$cache/tools
out=$root/dist
version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")

fail() {
  echo "$0: $*" >&2
  exit 1
}

wants() { command -v "$1" > /dev/null || fail "$1 is missing: $2"; }

# select_platform NAME: sets the names that rustc, zig and pip have for a platform.
select_platform() {
  platform=$1
  case $platform in
    linux-x64-gnu) arch=x86_64 libc=gnu ;;
    linux-arm64-gnu) arch=aarch64 libc=gnu ;;
    linux-x64-musl) arch=x86_64 libc=musl ;;
    *) fail "$platform is not a platform: choose from ${PLATFORMS[*]}" ;;
  esac
  triple=$arch-unknown-linux-$libc
  if [ $libc = gnu ]; then
    libc_suffix=.$GLIBC wheel_tag=manylinux_${GLIBC/./_}_$arch
  else
    libc_suffix='' wheel_tag=musllinux_1_2_$arch
  fi
  zig_target=$arch-linux-$libc$libc_suffix
  archive=libring-$version-$platform
  wheel=$out/libring-$version-cp311-abi3-$wheel_tag.whl
}

# cached NAME COMMAND...: runs `COMMAND... DIR` to fill $tools/NAME, unless the same command has
# already filled it.
cached() {
  local folder=$tools/$1
  shift
  [ "$(cat "$folder/.made-by" 2> /dev/null)" != "$*" ] || return 0
  rm -rf "$folder"
  mkdir -p "$tools"
  "$@" "$folder"
  echo "$*" > "$folder/.made-by"
}

# from_conda ARGS... DIR
from_conda() {
  wants micromamba "it installs $* from conda-forge (https://mamba.readthedocs.io)"
  micromamba create --quiet --yes --override-channels --channel conda-forge \
    --prefix "${*: -1}" "${@:1:$#-1}"
}

# from_debian ARCHITECTURE SUITE PACKAGE DIR: unpacks a package and its dependencies.
from_debian() {
  local state=$4/apt mirror deb
  mkdir -p "$state/lists/partial" "$state/archives/partial"
  touch "$state/status"
  # shellcheck disable=SC2016
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
  echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $2 main" > "$state/list"
  local apt=(
    apt-get -qq -o "APT::Architecture=$1" -o "APT::Architectures=$1" -o "Dir::State=$state"
    -o "Dir::State::status=$state/status" -o "Dir::Cache=$state" -o "Dir::Etc::SourceList=$state/list"
    -o Dir::Etc::SourceParts=- -o Debug::NoLocking=1
  )
  "${apt[@]}" update
  "${apt[@]}" install --download-only --no-install-recommends "$3"
  for deb in "$state"/archives/*.deb; do dpkg-deb --extract "$deb" "$4"; done
  rm -rf "$state"
  [ -e "$4/lib" ] || ln -s usr/lib "$4/lib"
}

# from_pypi PACKAGE... DIR
from_pypi() {
  local python=${PYTHON:-python3}
  # A wheel for the stable ABI is compiled with the headers of the oldest Python that it supports.
  "$python" -c 'import sys; sys.exit(sys.version_info[:2] != (3, 11))' ||
    fail "$python is not Python 3.11: name one in PYTHON"
  "$python" -m venv "${*: -1}"
  "${*: -1}/bin/pip" install --quiet "${@:1:$#-1}"
}

# Puts zig, cargo-zigbuild, auditwheel and their Python on the path.
use_python_tools() {
  cached python from_pypi "${PYTHON_TOOLS[@]}"
  PATH=$tools/python/bin:$tools/python/lib/python3.11/site-packages/ziglang:$PATH
  export ZIG_GLOBAL_CACHE_DIR=$cache/zig ZIG_LOCAL_CACHE_DIR=$cache/zig
  export CARGO_ZIGBUILD_CACHE_DIR=$cache/zigbuild
}
