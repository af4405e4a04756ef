# shellcheck shell=bash
# Sourced by the tests of this folder, after they set `root` to the checkout.

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
unset RUSTFLAGS RUSTDOCFLAGS RING_CONNECT RING_KEYS RING_SECRET

# block FILE LANGUAGE: prints the first code block of that language in a page.
block() {
  awk -v fence="\`\`\`$2" '$0 == fence { inside = 1; next } inside && $0 == "```" { exit } inside' "${root:?}/$1"
}

# expect TEXT COMMAND...: checks that the last line of the command's output is TEXT.
expect() {
  local expected=$1 output
  shift
  output=$("$@")
  if [ "${output##*$'\n'}" != "$expected" ]; then
    printf 'expected: %s\nprinted: %s\n' "$expected" "$output" >&2
    return 1
  fi
}

# has_c_files PREFIX: checks that an installation has the headers and valgrind's suppressions.
has_c_files() {
  local header
  for header in {libring,ring}.h {libring,ring}.cdef.h; do
    cmp "${root:?}/include/$header" "$1/include/$header"
  done
  cmp "$root/bindings/c/ring.supp" "$1/share/ring/ring.supp"
}

# folder NAME: creates an empty directory and changes into it.
folder() {
  mkdir "$work/$1"
  cd "$work/$1" || exit
}

# step NAME COMMAND...: runs a test and reports its result. A failure ends the script.
step() {
  local name=$1 begin=$SECONDS
  shift
  # Run each test in a subshell, to isolate its variables and working directory. It is a background
  # job because `set -e` has no effect inside an `if` condition.
  "$@" > "$work/log" 2>&1 &
  if ! wait $!; then
    tail -n 40 "$work/log"
    echo "FAILED  $name ($((SECONDS - begin)) s)"
    exit 1
  fi
  echo "ok      $name ($((SECONDS - begin)) s)"
}

# Puts npm 12 on the path. It runs no install scripts, and refuses git URLs by default.
use_npm_12() {
  [ -d "$work/npm-12" ] || npm install --silent --no-audit --no-fund --prefix "$work/npm-12" npm@12
  PATH=$work/npm-12/node_modules/.bin:$PATH
  [[ $(npm --version) = 12.* ]]
}
