# shellcheck shell=bash
# Checks that an installed package is enough to operate a service. Sourced after common.sh, and
# called in the directory of the installation.

# Uses the virtual environment `env`, and nothing else on the path.
operate_python() {
  local ring=(env -i PATH="$PWD/env/bin" ring)
  operate env/bin/python "${root:?}/tests/packages/service.py"
}

# Uses the project's packages through npx, with only Node.js and a shell on the path.
operate_node() {
  mkdir tools
  ln -s "$(node -p process.execPath)" "$(command -v npx)" /bin/sh tools
  cp "$root/tests/packages/service.mjs" .
  local ring=(env -i PATH="$PWD/tools" HOME="$PWD/home" npx --no-install --offline ring)
  operate node service.mjs
}

# operate SERVICE...: runs a service, and uses the command in the array `ring` to see its status,
# open the console, and take a backup. The service then continues from the restored backup.
operate() (
  local line service console=
  mkfifo input
  exec 5< <(exec "$@" service-data < input)
  service=$!
  exec 6> input
  trap 'kill "$service" $console 2> /dev/null || true' EXIT
  read -r line <&5
  expect "start 1" echo "$line"

  "${ring[@]}" --data service-data --timeout 60s status
  # `timeout` passes a signal on to its whole process group.
  exec 7< <(exec timeout 300 "${ring[@]}" --data service-data --timeout 60s ui 6>&-)
  console=$!
  read -r _ line <&7
  shows_console "$line"
  "${ring[@]}" --data service-data --timeout 60s backup monday.ring
  exec 6>&-
  wait "$service"

  "${ring[@]}" restore monday.ring --data restored-data
  expect "start 2" "$@" restored-data < /dev/null
)

# shows_console URL: checks that the console serves its page, its script and the cluster's state.
shows_console() {
  local curl=(curl --silent --show-error --fail --noproxy '*') page=${1%#*}
  "${curl[@]}" "$page" | grep -i '<script'
  "${curl[@]}" "${page}api.js" | grep -F fetch
  "${curl[@]}" --header "authorization: Bearer ${1#*#token=}" --json '{}' \
    "${page}api/read/overview" | grep -F '"members"'
}
