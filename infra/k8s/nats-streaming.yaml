# The STAN server. Keep it at one replica: two servers on one store are a fault tolerance group, which needs other
# flags, and two servers with separate stores are two separate brokers.
apiVersion: v1
kind: Service
metadata:
  name: nats-streaming
  labels: { app.kubernetes.io/name: nats-streaming, app.kubernetes.io/part-of: ticket-shop }
spec:
  selector: { app.kubernetes.io/name: nats-streaming }
  ports:
    - { name: client, port: 4222, targetPort: client }
    - { name: monitoring, port: 8222, targetPort: monitoring }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nats-streaming
  labels: { app.kubernetes.io/name: nats-streaming, app.kubernetes.io/part-of: ticket-shop }
spec:
  serviceName: nats-streaming
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: nats-streaming }
  template:
    metadata:
      labels: { app.kubernetes.io/name: nats-streaming, app.kubernetes.io/part-of: ticket-shop }
    spec:
      automountServiceAccountToken: false
      # Time to close its files; its state is already on disk.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: nats-streaming
          image: nats-streaming:0.25.6
          args:
            - '-p'
            - '4222'
            - '-m'
            - '8222'
            - '-cid'
            - ticketing
            # Detects a killed service within 15 s and an unreachable one within 30 s. The defaults take 330 and 440 s.
            - '-hbi'
            - 5s
            - '-hbt'
            - 5s
            - '-hbf'
            - '2'
            # The default memory store is lost with the pod.
            - '-st'
            - FILE
            - '--dir'
            - /data/stan
            # 100 by default.
            - '-mc'
            - '500'
            # No limits: by default, a channel drops its oldest events at a million events or 1 GB, handled or not.
            - '-mm'
            - '0'
            - '-mb'
            - '0'
          ports:
            - { name: client, containerPort: 4222 }
            - { name: monitoring, containerPort: 8222 }
          # Allows 90 s for loading a large store before the liveness probe starts.
          startupProbe:
            httpGet: { path: /streaming/serverz, port: monitoring }
            periodSeconds: 3
            failureThreshold: 30
          readinessProbe:
            httpGet: { path: /streaming/serverz, port: monitoring }
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: { path: /healthz, port: monitoring }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 5Gi }
