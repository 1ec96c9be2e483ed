#!/usr/bin/env bash
# Runs Apache Kafka 4.4 from its Maven jars: a broker with the command line of `fencepost serve`, and Kafka's tools.
#
#   kafka.sh install                                          fetch the jars (once)
#   kafka.sh format --data DIR [--listen HOST:PORT] [-X K=V]… write the settings and format DIR, if it is new
#   kafka.sh serve --data DIR [--listen HOST:PORT] [-X K=V]…  format, then run one combined node; port 0 picks a free one
#   kafka.sh node FILE                                        run a controller or a broker from its properties file
#   kafka.sh tool NAME [ARGUMENT]…                            run one of Kafka's tools: topics, configs, …
#   kafka.sh steps NAME [ARGUMENT]…                           run a tool once per input line of arguments, in one process
#   kafka.sh grid SEED SETS                                   print decisions of Kafka's authorizer on random ACLs
#   kafka.sh lso-gap HOST:PORT TOPIC                          print high watermark minus last stable offset, by the Java consumer
#   kafka.sh class NAME                                       print the class of a tool
#   kafka.sh classpath                                        print the class path
#
# `serve` keeps its process id, prints `fencepost ready HOST:PORT` once the port is open, and logs to stderr. KAFKA_HEAP sets the heap
# (default 1g, as in Kafka's start script). CARGO_TARGET_DIR moves the cache. `--config FILE` adds the settings of a file.
# KAFKA_VERSION selects another release, and KAFKA_CLUSTER_ID the id of a new directory.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version=${KAFKA_VERSION:-4.4.0}
cache=${CARGO_TARGET_DIR:-$here/../../target}/xtask/kafka
[ "$version" = 4.4.0 ] || cache+=-$version
logging=-Dlog4j2.configurationFile=$here/kafka/log4j2.properties

install() {
  if [ -e "$cache/installed" ]; then
    [ ! -e "$cache/jars/kafka-clients-$version.jar" ] || return 0
    # The default release has changed, and these are the jars of the one before.
    rm -rf "$cache"
  fi
  mvn -q -B -Dstyle.color=never -f "$here/kafka/pom.xml" -Dkafka.version="$version" \
    dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$cache/jars" >&2
  touch "$cache/installed"
}

# Picks a port below the ephemeral range, so that it is still free when the broker restarts.
free_port() {
  python3 - <<'P'
import os, random, socket
first, last = map(int, (os.environ.get("FENCEPOST_TEST_PORTS") or "20000-31999").split("-"))
for port in random.choices(range(first, last + 1), k=100):
    with socket.socket() as one:
        try:
            one.bind(("127.0.0.1", port))
        except OSError:
            continue
    print(port)
    break
P
}

# The port of a listener. A setting may have replaced the default listeners.
port_of() {
  sed -n "s|^listeners=\(.*,\)\?$1://[^:]*:\([0-9]*\).*|\2|p" "$properties" | tail -1
}

# Parses the arguments of format and serve, and formats the directory if it is new.
format() {
  data='' host=127.0.0.1 port=9092
  local settings=()
  while [ $# -gt 0 ]; do
    case $1 in
      --data) data=$2 ;;
      --listen) host=${2%:*} port=${2##*:} ;;
      --config) mapfile -t -O "${#settings[@]}" settings < "$2" ;;
      -X) settings+=("$2") ;;
      *) echo "no option named $1" >&2; exit 2 ;;
    esac
    shift 2
  done
  [ -n "$data" ] || { echo "--data is missing" >&2; exit 2; }
  properties=$data/server.properties
  if [ -e "$properties" ]; then
    port=$(port_of PLAINTEXT)
    return 0
  fi
  mkdir -p "$data"
  [ "$port" != 0 ] || port=$(free_port)
  local controller; controller=$(free_port)
  cat > "$properties" <<P
process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://$host:$port,CONTROLLER://$host:$controller
advertised.listeners=PLAINTEXT://$host:$port
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
log.dirs=$data/logs
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
P
  for setting in "${settings[@]}"; do echo "$setting" >> "$properties"; done
  port=$(port_of PLAINTEXT) controller=$(port_of CONTROLLER)
  # Use the last node.id, since a setting may override the default.
  echo "controller.quorum.voters=$(sed -n 's/^node.id=//p' "$properties" | tail -1)@$host:$controller" >> "$properties"
  java "$logging" -cp "$cache/jars/*" kafka.tools.StorageTool format -c "$properties" -t "${KAFKA_CLUSTER_ID:-AAAAAAAAAAAAAAAAAAAAAQ}" > "$data/format.log" 2>&1 ||
    { cat "$data/format.log" >&2; exit 1; }
}

serve() {
  format "$@"
  # A child prints the ready line once the port is open. This process becomes the broker.
  (
    for _ in $(seq 1200); do
      if (exec 3<> "/dev/tcp/$host/$port") 2> /dev/null; then echo "fencepost ready $host:$port"; exit; fi
      sleep 0.05
    done
  ) &
  node "$properties"
}

node() {
  local heap=${KAFKA_HEAP:-1g}
  exec java "-Xms$heap" "-Xmx$heap" -XX:+UseG1GC -XX:MaxGCPauseMillis=20 "$logging" -cp "$cache/jars/*" kafka.Kafka "$1" >&2 < /dev/null
}

# Sets `class`.
class_of() {
  case $1/$version in
    storage/*) class=kafka.tools.StorageTool; return ;;
    dump-log/4.1.*) class=kafka.tools.DumpLogSegments; return ;;
    configs/4.1.*) class=kafka.admin.ConfigCommand; return ;;
  esac
  case $1 in
    topics) class=TopicCommand ;;
    transactions) class=TransactionsCommand ;;
    consumer-groups) class=consumer.group.ConsumerGroupCommand ;;
    streams-groups) class=streams.StreamsGroupCommand ;;
    share-groups) class=consumer.group.ShareGroupCommand ;;
    groups) class=GroupsCommand ;;
    console-share-consumer) class=consumer.ConsoleShareConsumer ;;
    verifiable-share-consumer) class=VerifiableShareConsumer ;;
    share-consumer-perf-test) class=ShareConsumerPerformance ;;
    console-consumer) class=consumer.ConsoleConsumer ;;
    console-producer) class=ConsoleProducer ;;
    configs) class=ConfigCommand ;;
    acls) class=AclCommand ;;
    delegation-tokens) class=DelegationTokenCommand ;;
    features) class=FeatureCommand ;;
    jmx) class=JmxTool ;;
    dump-log) class=DumpLogSegments ;;
    broker-api-versions) class=BrokerApiVersionsCommand ;;
    cluster) class=ClusterTool ;;
    delete-records) class=DeleteRecordsCommand ;;
    leader-election) class=LeaderElectionCommand ;;
    get-offsets) class=GetOffsetShell ;;
    log-dirs) class=LogDirsCommand ;;
    metadata-quorum) class=MetadataQuorumCommand ;;
    producer-perf-test) class=ProducerPerformance ;;
    reassign-partitions) class=reassign.ReassignPartitionsCommand ;;
    *) echo "no tool named $1" >&2; exit 2 ;;
  esac
  class=org.apache.kafka.tools.$class
}

run() {
  exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -XX:+UnlockDiagnosticVMOptions -XX:-BytecodeVerificationRemote \
    --enable-native-access=ALL-UNNAMED "$logging" -cp "$cache/jars/*" "$@"
}

tool() {
  class_of "$1"
  run "$class" "${@:2}"
}

steps() {
  class_of "$1"
  run "$here/kafka/Steps.java" "$class" "${@:2}"
}

command=${1:-}
[ $# = 0 ] || shift
case $command in
  install) install ;;
  format) install; format "$@" ;;
  serve) install; serve "$@" ;;
  node) install; node "$@" ;;
  class) class_of "$1"; echo "$class" ;;
  tool) install; tool "$@" ;;
  steps) install; steps "$@" ;;
  grid) install; run "$here/kafka/AuthorizerGrid.java" "$@" ;;
  lso-gap) install; run "$here/kafka/LsoGap.java" "$@" ;;
  classpath) install; echo "$cache/jars/*" ;;
  *) sed -n '2,16p' "$0"; exit 2 ;;
esac
