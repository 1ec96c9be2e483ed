{{- include "fencepost.completeValues" . }}
{{- if not .Values.restore.store }}
{{- $name := print (include "fencepost.name" .) "-test" }}
{{- $brokers := include "fencepost.brokers" . }}
{{- $files := list (and .Values.tls.secret "tls") }}
# It connects as an application does, commits a transaction, and reads it back. Then it asks the backup for a recent point.
apiVersion: v1
kind: Pod
metadata:
  {{- $metadata := include "fencepost.podMetadata" (dict "root" . "name" $name "annotations" (dict "helm.sh/hook" "test")) | fromYaml }}
  {{- include "fencepost.metadata" (list . (print $name "-" (include "fencepost.revision" .)) $metadata) | nindent 2 }}
spec:
  restartPolicy: Never
  activeDeadlineSeconds: 280
  {{- include "fencepost.pod" (dict "root" .) | nindent 2 }}
  containers:
    - name: test
      {{- include "fencepost.container" (dict "root" . "resources" .Values.jobs.resources) | nindent 6 }}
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
          {{- if include "fencepost.hasBackup" . }}
          {{- $backup := print (include "fencepost.name" .) "-backup" }}
          has_point() {
            {{- if include "fencepost.backupOption" (list . "--metrics") }}
            # The chosen address may be on loopback. The name resolves only while the backup is ready.
            nslookup {{ $backup }} | grep -q '^Name:.{{ $backup }}.$(POD_NAMESPACE).svc'
            {{- else }}
            {{- include "fencepost.hasRecentPoint" (list . (print $backup ".$(POD_NAMESPACE).svc")) | nindent 12 }}
            {{- end }}
          }
          for attempt in `seq 30`; do
            if has_point 2> /dev/null; then echo 'The backup has a recent point.'; exit; fi
            sleep 3
          done
          echo 'The backup has no recent point. `kubectl logs deploy/{{ $backup }}` says why.'
          exit 1
          {{- end }}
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
              name: {{ include "fencepost.usersSecret" . | quote }}
              key: admin
        {{- end }}
      {{- include "fencepost.mounts" (prepend $files .) | nindent 6 }}
  {{- include "fencepost.volumes" (prepend $files .) | nindent 2 }}
{{- end }}
