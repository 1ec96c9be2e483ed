# One Fencepost node. Build the image as deploy/Dockerfile says, push it to your registry, and put its name below.
#
# kubectl apply --filename deploy/kubernetes.yaml
#
# Pods in the namespace connect to fencepost:9092. `kubectl port-forward fencepost-0 9644` shows the console at http://localhost:9644.
# There is no TLS and no login: every pod that can reach these ports has all rights. See `fencepost help security`.
apiVersion: v1
kind: Service
metadata:
  name: fencepost
spec:
  clusterIP: None
  # A broker with a full disk is not ready, and must still be reachable to have a topic deleted.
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
  # A second replica would be an unrelated broker. kubernetes.cluster.yaml has a cluster.
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: fencepost
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fencepost
    spec:
      # A clean shutdown may take 25 s.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      # A service called kafka would add variables that look like settings.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: broker
          image: fencepost
          imagePullPolicy: IfNotPresent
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
            - name: KAFKA_LISTENERS
              value: PLAINTEXT://:9092
            # This name survives a restart, and the pod's address does not.
            - name: KAFKA_ADVERTISED_LISTENERS
              value: PLAINTEXT://$(POD_NAME).fencepost.$(POD_NAMESPACE).svc:9092
            - name: KAFKA_FENCEPOST_ADMIN_LISTENER
              value: ":9644"
            # Below the volume's root, which belongs to root and may hold lost+found.
            - name: KAFKA_LOG_DIRS
              value: /var/lib/kafka/data/log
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
          # The page cache counts towards the limit on memory, and serves most reads.
          resources:
            requests:
              cpu: 500m
              memory: 2Gi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /var/lib/kafka/data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 20Gi
