# shellcheck shell=bash
# Machines 0, 1 and 2 on a private bridge, with the host names of ring.env. Use it inside `isolate`.

# Creates the network namespaces /run/netns/ring-K, and the files `hosts` and `secret`.
create_site() {
  trap 'echo "failed: $BASH_COMMAND" >&2' ERR
  ip link set lo up
  ip link add bridge0 up type bridge
  ip address add 192.0.2.1/24 dev bridge0
  echo "127.0.0.1 localhost" > hosts
  local k
  for k in 0 1 2; do
    ip netns add "ring-$k"
    ip link add "veth$k" up master bridge0 type veth peer name eth0 netns "ring-$k"
    in_network "$k" ip address add "192.0.2.1$k/24" dev eth0
    in_network "$k" ip link set eth0 up
    in_network "$k" ip link set lo up
    echo "192.0.2.1$k ring-$k.example.com" >> hosts
  done
  mount --bind hosts /etc/hosts
  new_secret > secret
}

new_secret() { head -c 32 /dev/urandom | base64; }

# in_network K COMMAND...
in_network() { nsenter --net="/run/netns/ring-$1" "${@:2}"; }

# client ARGUMENT...: runs `ring` outside the machines.
client() { ./ring --secret-file secret --connect 192.0.2.10:4701,192.0.2.11:4701 "$@"; }

# wait_ready K...
wait_ready() {
  local k
  for k in "$@"; do
    eventually in_network "$k" curl -fsS -m 5 --noproxy '*' http://127.0.0.1:9701/readyz
  done
}

# prints TEXT COMMAND...: succeeds if the command succeeds with exactly this output.
prints() {
  local output
  output=$("${@:2}") && [ "$output" = "$1" ] && return
  echo "${*:2}: expected \"$1\", got \"$output\""
  return 1
}
