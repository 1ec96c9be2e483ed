#!/usr/bin/env bash
# Runs three Apache Kafka controllers and three Fencepost brokers on this machine. It needs Java 25, and Maven to fetch Kafka once.
#
#   cluster.sh start DIR [KEY=VALUE]…   start the nodes that are not running; the settings are for the brokers of a new DIR
#   cluster.sh stop DIR                 stop the brokers, then the controllers; the data stays
#
# Each node has a folder in DIR with its server.properties, server.log, pid and data.
# FENCEPOST is the executable (default: fencepost on the PATH). PORT is the first of six ports (default 9092): brokers, then controllers.
set -euo pipefail
kafka=$(cd "$(dirname "$0")" && pwd)/interop/kafka.sh
fencepost=${FENCEPOST:-fencepost}
port=${PORT:-9092}
wait_s=120

fail() { echo "$1" >&2; exit 1; }

# A random id in Kafka's text form. It never starts with a dash.
new_uuid() { { printf '\024'; head -c 15 /dev/urandom; } | base64 | tr '+/' '-_' | tr -d '=\n'; }

# configure NODE ROLE ID LISTENER PORT [KEY=VALUE]…
configure() {
  mkdir -p "$1"
  printf '%s\n' "process.roles=$2" "node.id=$3" "listeners=$4://127.0.0.1:$5" "log.dirs=$1/data" controller.listener.names=CONTROLLER \
    "controller.quorum.bootstrap.servers=127.0.0.1:$((port + 3)),127.0.0.1:$((port + 4)),127.0.0.1:$((port + 5))" \
    default.replication.factor=3 min.insync.replicas=2 "${@:6}" > "$1/server.properties"
}

format() {
  local id voters='' n node
  id=$(new_uuid)
  for n in 1 2 3; do voters+=",100$n@127.0.0.1:$((port + 2 + n)):$(new_uuid)"; done
  for n in 1 2 3; do
    node=$dir/broker-$n
    configure "$node" broker "$n" PLAINTEXT $((port - 1 + n)) "$@"
    "$fencepost" format --config "$node/server.properties" --cluster-id "$id" >> "$node/server.log"
    node=$dir/controller-$n
    configure "$node" controller "100$n" CONTROLLER $((port + 2 + n))
    "$kafka" tool storage format --config "$node/server.properties" --cluster-id "$id" --initial-controllers "${voters#,}" \
      >> "$node/server.log"
  done
  echo "$id" > "$dir/cluster.id"
}

# Checks the command line too, because the pid of a dead node may have been reused.
is_running() { [ -e "$1/pid" ] && [[ $(ps -ww -o args= -p "$(cat "$1/pid")") == *"$1/server.properties"* ]]; }

# launch NODE COMMAND…
launch() {
  is_running "$1" && return
  : > "$1/stdout"
  nohup "${@:2}" "$1/server.properties" > "$1/stdout" 2>> "$1/server.log" < /dev/null &
  echo $! > "$1/pid"
}

start() {
  local node
  command -v "$fencepost" > /dev/null || fail "$fencepost was not found; set FENCEPOST to the executable"
  "$kafka" install
  [ -e "$dir/cluster.id" ] || format "$@"
  for node in "$dir"/controller-?; do KAFKA_HEAP=${KAFKA_HEAP:-256m} launch "$node" "$kafka" node; done
  for node in "$dir"/broker-?; do launch "$node" "$fencepost" serve --config; done
  SECONDS=0
  until [ "$(cat "$dir"/broker-?/stdout | grep -c '^fencepost ready')" = 3 ]; do
    sleep 0.5
    for node in "$dir"/{controller,broker}-?; do
      is_running "$node" || fail "$(tail -5 "$node/server.log")"$'\n'"$node has exited; end the other nodes with: $0 stop $dir"
    done
    [ $SECONDS -lt $wait_s ] || fail "the brokers were not ready within $wait_s s; see $dir/*/server.log"
  done
  echo "cluster ready $(awk '/^fencepost ready/ { print $3 }' "$dir"/broker-?/stdout | paste -sd, -)"
}

stop() {
  local node
  for node in "$@"; do ! is_running "$node" || kill "$(cat "$node/pid")"; done
  SECONDS=0
  for node in "$@"; do
    while is_running "$node"; do
      [ $SECONDS -lt $wait_s ] || fail "$node did not stop within $wait_s s"
      sleep 0.2
    done
    rm -f "$node/pid"
  done
}

case ${2:+$1} in
  start) mkdir -p "$2"; dir=$(cd "$2" && pwd -P); start "${@:3}" ;;
  stop) dir=$(cd "$2" && pwd -P); stop "$dir"/broker-?; stop "$dir"/controller-? ;;
  *) sed -n '2,8s/^# \{0,1\}//p' "$0"; exit 2 ;;
esac
