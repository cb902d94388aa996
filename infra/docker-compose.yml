# The real server, Postgres and both services on one machine:
#   docker compose -f infra/docker-compose.yml up --build

# Shared by both services.
x-service: &service
  build: { context: .., dockerfile: infra/Dockerfile }
  image: nestjs-stan-sample:0.3.0
  depends_on:
    # The broker's image has no shell for a health check; the services wait for it themselves.
    nats-streaming: { condition: service_started }
    postgres: { condition: service_healthy }
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  # Above nestjs-stan's drainTimeoutMs of 10 s.
  stop_grace_period: 20s
  restart: unless-stopped
  healthcheck:
    test:
      [
        CMD,
        node,
        '-e',
        "fetch('http://127.0.0.1:3000/health').then((r) => process.exit(r.ok ? 0 : 1), () => process.exit(1))",
      ]
    interval: 5s
    timeout: 3s
    retries: 12

services:
  nats-streaming:
    image: nats-streaming:0.25.6
    # infra/k8s/nats-streaming.yaml explains these flags.
    command: -p 4222 -m 8222 -cid ticketing -hbi 5s -hbt 5s -hbf 2 -st FILE --dir /data/stan -mc 500
    ports: ['127.0.0.1:4222:4222', '127.0.0.1:8222:8222']
    volumes: ['stan:/data']
    read_only: true
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    stop_grace_period: 30s
    restart: unless-stopped

  postgres:
    image: postgres:18
    environment:
      POSTGRES_PASSWORD: shop
    volumes:
      - postgres:/var/lib/postgresql
      - ./postgres/create-databases.sql:/docker-entrypoint-initdb.d/create-databases.sql:ro
    healthcheck:
      # Over TCP, because the server listens only on its Unix socket while it creates the databases.
      test: [CMD, pg_isready, '-h', '127.0.0.1', '-U', postgres]
      interval: 2s
      timeout: 3s
      retries: 30
    stop_grace_period: 60s
    restart: unless-stopped

  tickets:
    <<: *service
    command: [dist/sample-app/tickets/main.js]
    environment:
      NATS_CLIENT_ID: tickets-0
      NATS_URL: nats://nats-streaming:4222
      NATS_CLUSTER_ID: ticketing
      DATABASE_URL: postgres://postgres:shop@postgres:5432/tickets
      PORT: '3000'
    ports: ['127.0.0.1:3001:3000']

  orders:
    <<: *service
    command: [dist/sample-app/orders/main.js]
    environment:
      NATS_CLIENT_ID: orders-0
      NATS_URL: nats://nats-streaming:4222
      NATS_CLUSTER_ID: ticketing
      DATABASE_URL: postgres://postgres:shop@postgres:5432/orders
      PORT: '3000'
    ports: ['127.0.0.1:3002:3000']

volumes:
  stan:
  postgres:
