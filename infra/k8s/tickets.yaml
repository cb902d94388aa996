# Owns the tickets.
# A StatefulSet for its stable pod names: the name is the client id, so a restarted pod takes over its old session at
# once.
apiVersion: v1
kind: Service
metadata:
  name: tickets
  labels: { app.kubernetes.io/name: tickets, app.kubernetes.io/part-of: ticket-shop }
spec:
  selector: { app.kubernetes.io/name: tickets }
  ports:
    - { name: http, port: 80, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tickets
  labels: { app.kubernetes.io/name: tickets, app.kubernetes.io/part-of: ticket-shop }
spec:
  minAvailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: tickets }
---
# The single STAN server.
apiVersion: v1
kind: ConfigMap
metadata:
  name: tickets-defaults
  labels: { app.kubernetes.io/name: tickets, app.kubernetes.io/part-of: ticket-shop }
data:
  NATS_URL: nats://nats-streaming:4222
  NATS_MONITORING_URL: http://nats-streaming:8222
  NATS_CLUSTER_ID: ticketing
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tickets
  labels: { app.kubernetes.io/name: tickets, app.kubernetes.io/part-of: ticket-shop }
spec:
  serviceName: tickets
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: tickets }
  template:
    metadata:
      labels: { app.kubernetes.io/name: tickets, app.kubernetes.io/part-of: ticket-shop }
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
        - name: tickets
          image: nestjs-stan-sample:4.0.0
          args: [dist/sample-app/tickets/main.js]
          # The last source wins, so applying this file again keeps the broker that you chose from infra/k8s/broker/.
          envFrom:
            - configMapRef: { name: tickets-defaults }
            - configMapRef: { name: shop-broker, optional: true }
          env:
            - name: NATS_CLIENT_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: DATABASE_URL
              valueFrom: { secretKeyRef: { name: shop-databases, key: tickets-url } }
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
