{{- if not .Values.restore.store }}
{{- $name := print (include "fencepost.name" .) "-test" }}
{{- $brokers := include "fencepost.brokers" . }}
{{- $files := list (and .Values.tls.secret "tls") }}
# It connects as an application does, commits a transaction, and reads it back.
apiVersion: v1
kind: Pod
metadata:
  {{- include "fencepost.metadata" (list . (print $name "-" (include "fencepost.revision" .))) | nindent 2 }}
  {{- $metadata := include "fencepost.podMetadata" (dict "root" . "name" $name) | fromYaml }}
  {{- merge $metadata (dict "annotations" (dict "helm.sh/hook" "test")) | toYaml | nindent 2 }}
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 280
  {{- include "fencepost.pod" . | nindent 2 }}
  containers:
    - name: test
      {{- include "fencepost.smallContainer" . | nindent 6 }}
      command:
        - sh
        - -ec
        - |
          {{- if .Values.tls.secret }}
          export FENCEPOST_SSL_TRUSTSTORE_LOCATION=/etc/fencepost/tls/ca.crt
          [ -s $FENCEPOST_SSL_TRUSTSTORE_LOCATION ] || FENCEPOST_SSL_TRUSTSTORE_LOCATION=/etc/fencepost/tls/tls.crt
          {{- end }}
          name=fencepost-helm-test
          read -r value < /proc/sys/kernel/random/uuid
          until fencepost topic create $name --partitions 1 --if-not-exists; do sleep 3; done
          fencepost produce $name "$value" --transactional-id $name --timeout 2m
          until fencepost consume $name --exit --isolation read_committed | grep -F "$value"; do sleep 1; done
      env:
        {{- include "fencepost.podVariables" . | nindent 8 }}
        - name: FENCEPOST_BROKERS
          value: {{ range include "fencepost.brokerCount" . | atoi | until }}{{ if . }},{{ end }}{{ $brokers }}-{{ . }}.{{ $brokers }}.$(POD_NAMESPACE).svc:9092{{ end }}
        - name: FENCEPOST_SECURITY_PROTOCOL
          value: {{ include "fencepost.protocol" . }}
        {{- if .Values.auth.enabled }}
        - name: FENCEPOST_SASL_MECHANISM
          value: SCRAM-SHA-512
        - name: FENCEPOST_SASL_USERNAME
          value: admin
        - name: FENCEPOST_SASL_PASSWORD
          valueFrom:
            secretKeyRef:
              name: {{ include "fencepost.name" . }}-users
              key: admin
        {{- end }}
      {{- include "fencepost.mounts" $files | nindent 6 }}
  {{- include "fencepost.volumes" (prepend $files .) | nindent 2 }}
{{- end }}
