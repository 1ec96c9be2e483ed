# Values to try a cluster on one machine, such as in kind or minikube with two cores and 4 GB. It does not survive the loss of that machine.
cluster:
  enabled: true
podAntiAffinityPreset: soft
resources:
  requests: {cpu: 100m, memory: 256Mi}
controller:
  resources:
    requests: {cpu: 100m, memory: 256Mi}
