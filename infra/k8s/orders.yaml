# Sells tickets, and keeps a copy of them that it builds from their events.
# A StatefulSet for its stable pod names: the name is the client id, so a restarted pod takes over its old session at
# once.
apiVersion: v1
kind: Service
metadata:
  name: orders
  labels: { app.kubernetes.io/name: orders, app.kubernetes.io/part-of: ticket-shop }
spec:
  selector: { app.kubernetes.io/name: orders }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: orders
  labels: { app.kubernetes.io/name: orders, app.kubernetes.io/part-of: ticket-shop }
spec:
  minAvailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: orders }
---
# The single STAN server.
apiVersion: v1
kind: ConfigMap
metadata:
  name: orders-defaults
  labels: { app.kubernetes.io/name: orders, app.kubernetes.io/part-of: ticket-shop }
data:
  NATS_URL: nats://nats-streaming:4222
  NATS_MONITORING_URL: http://nats-streaming:8222
  NATS_CLUSTER_ID: ticketing
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: orders
  labels: { app.kubernetes.io/name: orders, app.kubernetes.io/part-of: ticket-shop }
spec:
  serviceName: orders
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: orders }
  template:
    metadata:
      labels: { app.kubernetes.io/name: orders, app.kubernetes.io/part-of: ticket-shop }
    spec:
      automountServiceAccountToken: false
      # Above preStop (3 s) plus drainTimeoutMs (10 s). A SIGKILL during the drain loses nothing, but delays its events
      # by an ack wait.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: orders
          image: nestjs-stan-sample:4.0.0
          args: [dist/sample-app/orders/main.js]
          # The last source wins, so applying this file again keeps the broker that you chose from infra/k8s/broker/.
          envFrom:
            - configMapRef: { name: orders-defaults }
            - configMapRef: { name: shop-broker, optional: true }
          env:
            - name: NATS_CLIENT_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: DATABASE_URL
              valueFrom: { secretKeyRef: { name: shop-databases, key: orders-url } }
            - { name: PORT, value: '3000' }
          ports:
            - { name: http, containerPort: 3000 }
          startupProbe:
            tcpSocket: { port: http }
            periodSeconds: 2
            failureThreshold: 60
          # Returns 503, and gets no traffic, while it cannot serve requests.
          readinessProbe:
            httpGet: { path: /health/ready, port: http }
            periodSeconds: 5
            timeoutSeconds: 3
          # Not /health: a restart fixes neither the broker nor the database.
          livenessProbe:
            tcpSocket: { port: http }
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # Lets requests that are already routed to this pod arrive.
            preStop: { exec: { command: [sleep, '3'] } }
          resources:
            requests: { cpu: 100m, memory: 128Mi }
            limits: { memory: 384Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
