# Three containers that stand for three hosts. Each has a storage node, a compute and a gateway; one container may be lost.
#   the image                templates/container/Dockerfile
#   secrets/password         the superuser's password, which clients need; readable by the account of the containers (uid 1000)
#   docker compose up -d     node-1 creates the cluster and invites the others
# Clients name all gateways: postgresql://postgres@localhost:6432,localhost:6442,localhost:6452/postgres. Readers use the next port.
x-member: &member
  image: ${OPENAURORA_IMAGE:-openaurora:latest}
  restart: unless-stopped
  stop_signal: SIGTERM
  stop_grace_period: 2m
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: { nofile: 65536, core: 0 }
  shm_size: 256m
  # Docker keeps a container's output without a limit otherwise.
  logging: { driver: local }
  healthcheck:
    # Checks that the gateway accepts clients. /health would also require a primary, but a container without one is still healthy.
    test: [CMD, node, -e, "fetch('http://127.0.0.1:6480/live').then(r => process.exit(r.ok ? 0 : 1), () => process.exit(1))"]
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 5m

x-environment: &environment
  MEMBER_FIRST: node-1
  MEMBER_INVITES: node-2 node-3
  MEMBER_TOKENS: /tokens
  MEMBER_PASSWORD: /secrets/password

services:
  node-1:
    <<: *member
    hostname: node-1
    environment: { <<: *environment, MEMBER_NAME: node-1 }
    ports: ["127.0.0.1:6432:6432", "127.0.0.1:6433:6433"]
    volumes: ["data-1:/data", "tokens:/tokens", "./secrets:/secrets:ro"]
  node-2:
    <<: *member
    hostname: node-2
    environment: { <<: *environment, MEMBER_NAME: node-2 }
    ports: ["127.0.0.1:6442:6432", "127.0.0.1:6443:6433"]
    volumes: ["data-2:/data", "tokens:/tokens"]
  node-3:
    <<: *member
    hostname: node-3
    environment: { <<: *environment, MEMBER_NAME: node-3 }
    ports: ["127.0.0.1:6452:6432", "127.0.0.1:6453:6433"]
    volumes: ["data-3:/data", "tokens:/tokens"]

volumes:
  data-1: {}
  data-2: {}
  data-3: {}
  tokens: {}
