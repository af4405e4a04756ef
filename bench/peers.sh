#!/usr/bin/env bash
# Unpacks the newest packaged etcd, nats-server and Redis under target/, and prints the directory
# that holds them: PATH=$(bench/peers.sh):$PATH. Needs Debian and micromamba.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
. "$root/bindings/dist/tools.sh"

{
  # These two are written in Go, and also run with the C library of a stable release.
  cached etcd from_debian "$(dpkg --print-architecture)" sid etcd-server
  cached nats from_debian "$(dpkg --print-architecture)" sid nats-server
  cached redis from_conda redis-server
} >&2
mkdir -p "$tools/peers"
ln -sf "$tools"/{etcd/usr/bin/etcd,nats/usr/*bin/nats-server,redis/bin/redis-server} "$tools/peers"
echo "$tools/peers"
