{{/* The metadata of a pod. `name` is its workload, and `main` its container if it runs for good. */}}
{{- define "fencepost.podMetadata" -}}
labels:
  app.kubernetes.io/name: {{ .name }}
  app.kubernetes.io/part-of: {{ include "fencepost.name" .root }}
{{- $annotations := deepCopy .root.Values.podAnnotations }}
{{- with .main }}
{{- $_ := set $annotations "kubectl.kubernetes.io/default-container" . }}
{{- if and $.root.Values.metrics.enabled (ne . "controller") }}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9404") }}
{{- end }}
{{- end }}
{{- with $annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* What all pods share. It meets the `restricted` Pod Security Standard. */}}
{{- define "fencepost.pod" -}}
automountServiceAccountToken: false
# A service called kafka would add variables that look like settings.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  # A broker whose files were touched does not count as intact after a crash.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}:
  {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
{{- end }}

{{/* What all containers share. Takes a map with `image` and `resources`. */}}
{{- define "fencepost.container" -}}
image: {{ toYaml .image }}
imagePullPolicy: IfNotPresent
terminationMessagePolicy: FallbackToLogsOnError
{{- with .resources }}
resources:
  {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{- define "fencepost.smallContainer" -}}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "64Mi") "limits" (dict "memory" "256Mi") -}}
{{ include "fencepost.container" (dict "image" .Values.image "resources" $resources) }}
{{- end }}

{{- define "fencepost.podVariables" -}}
- name: POD_NAME
  valueFrom:
    fieldRef:
      fieldPath: metadata.name
- name: POD_NAMESPACE
  valueFrom:
    fieldRef:
      fieldPath: metadata.namespace
{{- with .Values.env }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The Secret has only one of these two keys, so a single node never starts in place of a cluster, nor the reverse. */}}
{{- define "fencepost.identityVariable" -}}
- name: {{ ternary "CLUSTER_ID" "STANDALONE" .Values.cluster.enabled }}
  valueFrom:
    secretKeyRef:
      name: {{ include "fencepost.name" . }}-identity
      key: {{ ternary "cluster-id" "standalone" .Values.cluster.enabled }}
{{- end }}

{{/* The start of a node's variables. */}}
{{- define "fencepost.nodeEnvironment" -}}
{{ if and .Values.cluster.enabled (not .Values.setup) -}}
envFrom:
  - configMapRef:
      name: {{ include "fencepost.name" . }}-cluster
{{ end -}}
env:
  {{- include "fencepost.podVariables" . | nindent 2 }}
  {{- if .Values.setup }}
  {{- include "fencepost.identityVariable" . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* Lets `fencepost` connect without options. */}}
{{- define "fencepost.clientVariable" -}}
{{ if include "fencepost.hasInternal" . -}}
- name: FENCEPOST_CONFIG
  value: /etc/fencepost/identity/client.yaml
{{- else -}}
- name: FENCEPOST_BROKERS
  value: {{ include "fencepost.brokers" . }}:9092
{{- end }}
{{- end }}

{{/* Takes the names of volumes, of which empty ones are skipped. */}}
{{- define "fencepost.mounts" -}}
{{- $paths := dict "data" "/var/lib/kafka/data" "tmp" "/tmp" "store" "/store" "controller" "/controller" }}
{{- $_ := set $paths "account" "/var/run/secrets/kubernetes.io/serviceaccount" -}}
volumeMounts:
  {{- range compact . }}
  - name: {{ . }}
    mountPath: {{ get $paths . | default (print "/etc/fencepost/" .) }}
  {{- end }}
{{- end }}

{{/* Takes the context, and then names as above. */}}
{{- define "fencepost.volumes" -}}
{{- $root := first . }}
{{- $name := include "fencepost.name" $root -}}
volumes:
  {{- range compact (rest .) }}
  - name: {{ . }}
    {{- if eq . "hold" }}
    configMap:
      name: {{ $name }}-hold
      optional: true
    {{- else if eq . "identity" }}
    projected:
      defaultMode: 288 # 0440
      sources:
        - secret:
            name: {{ $name }}-identity
        - configMap:
            name: {{ include "fencepost.brokers" $root }}-client
    {{- else if eq . "tls" "users" }}
    secret:
      secretName: {{ eq . "tls" | ternary $root.Values.tls.secret (print $name "-users") | quote }}
      defaultMode: 288 # 0440
    {{- else if eq . "account" }}
    projected:
      sources:
        - serviceAccountToken:
            path: token
        - configMap:
            name: kube-root-ca.crt
        - downwardAPI:
            items:
              - path: namespace
                fieldRef:
                  fieldPath: metadata.namespace
    {{- else if eq . "store" }}
    persistentVolumeClaim:
      claimName: {{ (urlParse (or $root.Values.restore.store $root.Values.backup.store)).host | quote }}
    {{- else }}
    emptyDir: {}
    {{- end }}
  {{- end }}
{{- end }}

{{/* A store as its pod sees it. */}}
{{- define "fencepost.store" -}}
{{ regexReplaceAll "^pvc://[^/]+" . "/store" | quote }}
{{- end }}

{{- define "fencepost.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .class }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests:
    storage: {{ .size }}
{{- end }}

{{/* The script of a node's init container. No probe ends that container, so a repair in it may take any time. */}}
{{- define "fencepost.prepare" -}}
is_held() { [ -e /etc/fencepost/hold/all ] || [ -e "/etc/fencepost/hold/$POD_NAME" ]; }
if is_held; then echo 'The ConfigMap {{ include "fencepost.name" . }}-hold holds this pod.'; fi
while is_held; do sleep 1; done
{{- if .Values.setup }}
if [ -e /var/lib/kafka/data/restoring ]; then echo 'The restore has not finished. Set restore.store again.'; exit 1; fi
{{- end }}
{{- end }}

{{/* Keeps the pods of a StatefulSet apart. Takes the context and its name. */}}
{{- define "fencepost.spread" -}}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: {{ last . }}
{{- if (first .).Values.cluster.zones }}
topologySpreadConstraints:
  - topologyKey: topology.kubernetes.io/zone
    maxSkew: 1
    whenUnsatisfiable: DoNotSchedule
    labelSelector:
      matchLabels:
        app.kubernetes.io/name: {{ last . }}
{{- end }}
{{- end }}

{{/* Takes the context and the name of a StatefulSet. */}}
{{- define "fencepost.budget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "fencepost.metadata" . | nindent 2 }}
spec:
  # Writes need two of three replicas, and the quorum two of three voters.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ last . }}
{{- end }}

{{/* Takes the events and the weight. */}}
{{- define "fencepost.hook" -}}
annotations:
  helm.sh/hook: {{ first . }}
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end }}
