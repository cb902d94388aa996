# A Postgres for trying out the shop: one pod, one volume, no backup. In production, put the URLs of your own databases
# into the secret `shop-databases`.
apiVersion: v1
kind: Secret
metadata:
  name: shop-databases
  labels: { app.kubernetes.io/part-of: ticket-shop }
type: Opaque
# These credentials are public: replace them for any real use.
stringData:
  postgres-password: change-me
  tickets-url: postgres://postgres:change-me@postgres:5432/tickets
  orders-url: postgres://postgres:change-me@postgres:5432/orders
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: postgres-init
  labels: { app.kubernetes.io/part-of: ticket-shop }
data:
  create-databases.sql: |
    CREATE DATABASE tickets;
    CREATE DATABASE orders;
---
apiVersion: v1
kind: Service
metadata:
  name: postgres
  labels: { app.kubernetes.io/name: postgres, app.kubernetes.io/part-of: ticket-shop }
spec:
  selector: { app.kubernetes.io/name: postgres }
  ports:
    - { name: postgres, port: 5432, targetPort: postgres }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: postgres
  labels: { app.kubernetes.io/name: postgres, app.kubernetes.io/part-of: ticket-shop }
spec:
  serviceName: postgres
  replicas: 1
  selector:
    matchLabels: { app.kubernetes.io/name: postgres }
  template:
    metadata:
      labels: { app.kubernetes.io/name: postgres, app.kubernetes.io/part-of: ticket-shop }
    spec:
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: postgres
          image: postgres:18
          env:
            - name: POSTGRES_PASSWORD
              valueFrom: { secretKeyRef: { name: shop-databases, key: postgres-password } }
          ports:
            - { name: postgres, containerPort: 5432 }
          # Over TCP, because the server listens only on its Unix socket while it creates the databases.
          startupProbe:
            exec: { command: [pg_isready, '-h', '127.0.0.1', '-U', postgres] }
            periodSeconds: 3
            failureThreshold: 30
          readinessProbe:
            exec: { command: [pg_isready, '-h', '127.0.0.1', '-U', postgres] }
            periodSeconds: 5
          livenessProbe:
            tcpSocket: { port: postgres }
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 512Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/postgresql }
            - { name: init, mountPath: /docker-entrypoint-initdb.d, readOnly: true }
            - { name: run, mountPath: /var/run/postgresql }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: init
          configMap: { name: postgres-init }
        - name: run
          emptyDir: {}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 2Gi }
