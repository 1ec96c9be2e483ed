# One Fencepost node. Build the image as deploy/Dockerfile says, push it to your registry, and put its name below.
#
# kubectl apply --filename deploy/kubernetes.yaml
#
# Pods in the namespace connect to fencepost:9092. `kubectl port-forward fencepost-0 9644` shows the console at http://localhost:9644.
# There is no TLS and no login: every pod that can reach these ports has all rights. The chart has both; see docs/kubernetes.md.
#
# deploy/helm/generate.py writes this file from the Helm chart.
apiVersion: v1
kind: Service
metadata:
  name: fencepost
spec:
  clusterIP: None
  # A broker that is catching up or has a full disk is not ready, and clients must still reach it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: fencepost
  ports:
    - name: kafka
      port: 9092
    - name: admin
      port: 9644
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: fencepost
spec:
  serviceName: fencepost
  # A second replica would be an unrelated broker.
  replicas: 1
  # Under the other policy, a pod that is not ready blocks all others, and is never replaced by a corrected one.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fencepost
        app.kubernetes.io/part-of: fencepost
      annotations:
        kubectl.kubernetes.io/default-container: broker
    spec:
      # A clean shutdown may take 25 s.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A service called kafka would add variables that look like settings.
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: broker
          image: fencepost
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          args: [serve]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "PLAINTEXT://$(POD_NAME).fencepost.$(POD_NAMESPACE).svc:9092"
            - name: KAFKA_FENCEPOST_ADMIN_LISTENER
              value: ":9644"
            - name: KAFKA_LISTENERS
              value: "PLAINTEXT://:9092"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/kafka/data/log"
          ports:
            - name: kafka
              containerPort: 9092
            - name: admin
              containerPort: 9644
          # Allows half an hour for the recovery after a crash.
          startupProbe:
            httpGet:
              path: /startupz
              port: admin
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
      initContainers:
        # A held pod waits here, with the broker's volume and settings, for commands that need a stopped broker.
        - name: prepare
          image: fencepost
          imagePullPolicy: IfNotPresent
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          command:
            - sh
            - -ec
            - |
              is_held() { [ -e /etc/fencepost/hold/all ] || [ -e "/etc/fencepost/hold/$POD_NAME" ]; }
              if is_held; then echo 'The ConfigMap fencepost-hold holds this pod.'; fi
              while is_held; do sleep 1; done
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: KAFKA_ADVERTISED_LISTENERS
              value: "PLAINTEXT://$(POD_NAME).fencepost.$(POD_NAMESPACE).svc:9092"
            - name: KAFKA_FENCEPOST_ADMIN_LISTENER
              value: ":9644"
            - name: KAFKA_LISTENERS
              value: "PLAINTEXT://:9092"
            - name: KAFKA_LOG_DIRS
              value: "/var/lib/kafka/data/log"
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
            - name: hold
              mountPath: /etc/fencepost/hold
      volumes:
        - name: hold
          configMap:
            name: fencepost-hold
            optional: true
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
