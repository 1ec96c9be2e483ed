#!/usr/bin/env bash
# node.sh NUMBER LABELS: runs a kubelet and a containerd, as the first process of an enclosure inside that of the control plane.
set -euo pipefail
plugins=$PWD/runtime/usr/lib/cni
mkdir -p "node-$1"/{lib,log,cni}
cd "node-$1"

# The kernel may still be removing the network of a node that has died.
nsenter --net=/run/netns/cluster ip link delete "node-$1" 2> /dev/null || true
ip link add pods address "$(printf 02:00:00:00:00:%02x "$1")" type bridge
ip link add uplink type veth peer "node-$1" netns cluster
ip link set uplink master pods up
ip address add "10.244.$1.1/16" dev pods
ip link set pods up
nsenter --net=/run/netns/cluster ip link set "node-$1" master nodes up
mount --bind lib /var/lib
mount --bind log /var/log
mount -t tmpfs tmpfs /run
# The kubelet insists on these values. It reads them from plain files, and the kernel keeps its own.
for pair in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 kernel/keys/root_max{keys=1000000,bytes=25000000}; do
  echo "${pair#*=}" > "/run/${pair##*/}"
  mount --bind "/run/${pair##*/}" "/proc/sys/${pair%=*}"
done
mount --bind /dev/null /dev/kmsg
mount --make-rshared /

cat > cni/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "ipam": {"type": "host-local",
  "ranges": [[{"subnet": "10.244.0.0/16", "rangeStart": "10.244.$1.2", "rangeEnd": "10.244.$1.250"}]]}}]}
END
cat > containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:latest"
restrict_oom_score_adj = true
disable_apparmor = true
stats_collect_period = 3600
cni = { bin_dir = "$plugins", conf_dir = "$PWD/cni" }
END
cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
protectKernelDefaults: true
makeIPTablesUtilChains: false
oomScoreAdj: $(cat /proc/self/oom_score_adj)
maxOpenFiles: $(ulimit -Hn)
failSwapOn: false
failCgroupV1: false
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.244.0.1]
clusterDomain: cluster.local
resolvConf: ""
volumePluginDir: $PWD/plugins
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
volumeStatsAggPeriod: 1h
syncFrequency: 15s
END
# With one thread each, idle Go programs wake far less often.
export GOMAXPROCS=1
containerd --config containerd.toml &
ctr --connect-timeout 5m version
kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.244.$1.1" --node-labels "$2" --housekeeping-interval 60s &
wait
