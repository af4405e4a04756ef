# shellcheck shell=bash
# Runs a check in its own namespaces and cgroups. The kernel removes the check's processes, mounts
# and network devices with the namespaces, so only cgroups and a directory remain to be removed.

skip() {
  echo "$*"
  exit 77
}

# require PROGRAM...: skips the check unless it can run on this machine.
require() {
  [ -z "${CI:-}" ] || skip "it does not run in CI"
  [ -n "${RING_BINARY:-}" ] || skip "set RING_BINARY to the path of a built \`ring\`"
  "$RING_BINARY" --version > /dev/null
  [ "$EUID" = 0 ] || skip "it needs root"
  local program
  for program in "$@" curl findmnt ip nsenter unshare; do
    command -v "$program" > /dev/null || skip "$program is not installed"
  done
  unshare "${NAMESPACES[@]}" ip link add bridge0 type bridge 2> /dev/null ||
    skip "namespaces or bridges are unavailable"
}

# isolate FUNCTION: runs it as process 1, in an empty directory. It sees only exported variables.
isolate() {
  scratch=$(mktemp -d)
  cgroups=()
  trap clean_up EXIT
  local mount cgroup controller
  for mount in $(hierarchies); do
    controller=$(sed -E 's|^/sys/fs/cgroup/?(unified)?||; s|systemd|name=&|' <<< "$mount")
    cgroup=$mount$(sed -n "s/^[0-9]*:$controller://p" /proc/self/cgroup)/ring-check-$$
    mkdir "$cgroup" 2> /dev/null || skip "cannot create a cgroup in $mount"
    cgroups+=("$cgroup")
  done
  [ "${#cgroups[@]}" != 0 ] || skip "cgroups are not mounted"
  cp "$RING_BINARY" "$scratch/ring"
  { declare -f && echo "mount_private; $1"; } > "$scratch/script"
  (
    for cgroup in "${cgroups[@]}"; do echo 0 > "$cgroup/cgroup.procs"; done
    cd "$scratch" || exit
    unset "${!RING_@}"
    exec unshare "${NAMESPACES[@]}" bash -Eeuo pipefail script
  ) &
  wait $!
}

# The cgroup hierarchies that runc and systemd need. The caller's memory and CPU limits still apply.
hierarchies() {
  findmnt -rn -t cgroup,cgroup2 -o TARGET |
    grep -Ex '/sys/fs/cgroup(/(unified|systemd|devices|freezer|pids))?'
}

# Hides the host's run-time state, and all cgroups but the check's own.
mount_private() {
  local mounts mount type options
  mounts=$(hierarchies | xargs -n 1 findmnt -rn -o TARGET,FSTYPE,FS-OPTIONS)
  umount --recursive /sys/fs/cgroup
  for mount in /run /dev/shm /var/lib /sys/fs/cgroup; do
    mount --no-mtab -t tmpfs -o mode=755 tmpfs "$mount"
  done
  while read -r mount type options; do
    mkdir -p "$mount"
    mount -t "$type" -o "$options" cgroup "$mount"
  done <<< "$mounts"
}

clean_up() {
  local cgroup
  jobs -pr | xargs -r kill -KILL
  for cgroup in "${cgroups[@]}"; do
    eventually find "$cgroup" -depth -type d -delete
  done
  rm -rf "$scratch"
}

# eventually COMMAND...: repeats it until it succeeds, for up to 90 s.
eventually() {
  local deadline=$((SECONDS + 90))
  while [ "$SECONDS" -lt "$deadline" ]; do
    # In a trap, a bare `return` would give the status from before the trap.
    if "$@" > /dev/null 2>&1; then return 0; fi
    sleep 0.5
  done
  echo "timed out waiting for: $*"
  "$@"
}

NAMESPACES=(--cgroup --ipc --mount --net --pid --uts --mount-proc --kill-child)
