{{- $users := include "fencepost.users" . }}
{{- $given := get (include "fencepost.givenSettings" . | fromJson) "min.insync.replicas" }}
{{- $minIsr := and .Values.setup .Values.cluster.enabled (default "2" $given) }}
{{- $events := list (and (or $users $given) "post-install") "post-upgrade" "post-rollback" | compact | join "," }}
{{- if and (or $users $minIsr) (not .Values.restore.store) }}
{{- $name := print (include "fencepost.name" .) "-configure" }}
{{- $files := list "identity" (and $users "users") }}
# It applies the values that Kafka keeps in the cluster's metadata.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "fencepost.metadata" (list . (print $name "-" (include "fencepost.revision" .))) | nindent 2 }}
  {{- include "fencepost.hook" (list $events 0) | nindent 2 }}
spec:
  ttlSecondsAfterFinished: 600
  activeDeadlineSeconds: 3600
  template:
    metadata:
      {{- include "fencepost.podMetadata" (dict "root" . "name" $name) | nindent 6 }}
    spec:
      restartPolicy: OnFailure
      {{- include "fencepost.pod" . | nindent 6 }}
      containers:
        - name: configure
          {{- include "fencepost.smallContainer" . | nindent 10 }}
          command:
            - sh
            - -ec
            - |
              until known=`fencepost user list -o csv`; do sleep 2; done
              {{- if $users }}
              cd /etc/fencepost/users
              for user in {{ $users }}; do fencepost user set "$user" --yes < "$user"; done
              # The Secret still has the users that have left the values.
              for user in *; do
                case ' {{ $users }} ' in *" $user "*) continue; esac
                if echo "$known" | tail -n +2 | cut -d, -f1 | grep -qxF "$user"; then fencepost user delete "$user" --yes; fi
              done
              {{- end }}
              {{- with $minIsr }}
              # The controllers read this key only at their first start. Setting it again would clear the eligible leaders.
              stored=`fencepost config get --cluster -o csv`
              echo "$stored" | grep -q '^min.insync.replicas,{{ int . }},' || fencepost config set --cluster min.insync.replicas={{ int . }} --yes
              {{- end }}
          env:
            {{- include "fencepost.podVariables" . | nindent 12 }}
            {{- include "fencepost.clientVariable" . | nindent 12 }}
          {{- include "fencepost.mounts" $files | nindent 10 }}
      {{- include "fencepost.volumes" (prepend $files .) | nindent 6 }}
{{- end }}
