#!/usr/bin/env bash
# Runs the control plane, the DNS server and the volume provisioner. It needs an enclosure, and keeps its files in the working directory.
# There is no kube-proxy, so only headless services work. The API is also at http://127.0.0.1:8001, which is cheaper to poll.
set -euo pipefail
# This is also the first address of the range for services, where pods look for the API.
api=10.244.0.1

# Otherwise all nodes together would get the share of one process on a busy machine. This is the cgroup of the enclosure.
echo 4096 > /sys/fs/cgroup/cpu/cpu.shares
mount -t tmpfs tmpfs /run
ip netns attach cluster $$
ip link add nodes address 02:00:00:00:01:00 type bridge
ip address add $api/16 dev nodes
ip link set nodes up
printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' $api > resolv.conf
mount --bind resolv.conf /etc/resolv.conf
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=api -addext subjectAltName=IP:$api -keyout api.key -out api.crt
token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" > tokens
cat > kubeconfig <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin, namespace: default}}]
clusters: [{name: test, cluster: {server: "https://$api", certificate-authority: $PWD/api.crt}}]
users: [{name: admin, user: {token: "$token"}}]
END
cat > Corefile <<END
. {
  bind $api
  template ANY ANY {
    rcode NXDOMAIN
  }
}
cluster.local {
  bind $api
  kubernetes cluster.local {
    kubeconfig $PWD/kubeconfig test
    ttl 5
  }
  cache 30
  loadbalance
}
END

etcd --data-dir /run/etcd --unsafe-no-fsync --heartbeat-interval 500 --election-timeout 2500 &> etcd.log &
kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $api --bind-address $api --token-auth-file tokens \
  --tls-cert-file api.crt --tls-private-key-file api.key --service-cluster-ip-range 10.244.0.0/24 --kubelet-preferred-address-types InternalIP \
  --service-account-issuer https://$api --service-account-key-file api.crt --service-account-signing-key-file api.key \
  --secure-port 443 --authorization-mode RBAC --enable-admission-plugins PodNodeSelector --enable-priority-and-fairness=false &> api.log &
until curl --silent --fail --cacert api.crt --header "Authorization: Bearer $token" https://$api/readyz; do
  kill -0 $!
  sleep 2
done
# The controllers that are turned off have nothing to do here, and some of them poll.
kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file api.crt --flex-volume-plugin-dir plugins \
  --node-monitor-grace-period 1m --pvclaimbinder-sync-period 5s --controllers '*,-attachdetach,-horizontalpodautoscaling,-ttl' \
  &> controllers.log &
kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0 &> scheduler.log &
kubectl proxy &> proxy.log &
coredns &> dns.log &
python3 -B "${0%/*}/volumes.py" &> volumes.log &
wait
