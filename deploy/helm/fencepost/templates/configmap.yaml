{{- include "fencepost.completeValues" . }}
{{- $name := include "fencepost.name" . }}
{{- if include "fencepost.hasInternal" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "fencepost.metadata" (list . (print (include "fencepost.brokers" .) "-client")) | nindent 2 }}
data:
  # Commands in the release's pods are a super user, unless -b names other brokers.
  client.yaml: |
    current: node
    contexts:
      node:
        bootstrap.servers: {{ include "fencepost.brokers" . }}:9091
        security.protocol: SSL
        ssl.keystore.location: /etc/fencepost/identity/node.pem
        ssl.truststore.location: /etc/fencepost/identity/node.crt
{{- else if .Values.cluster.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "fencepost.metadata" (list . (print $name "-cluster")) | nindent 2 }}
data:
  # Give each cluster an id of its own before its first start, and keep it from then on.
  CLUSTER_ID: {{ toYaml .Values.cluster.id }}
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: "3"
  KAFKA_MIN_INSYNC_REPLICAS: "2"
{{- end }}
