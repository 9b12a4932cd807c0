# Three nodes on one machine, which find each other by name. The two secret files are stored beside
# this file, and npm would delete them when it updates an installed package. So use a checkout, or
# unpack the package into a private directory:
#
#   mkdir -m 700 kvorum && tar -xzf kvorum-0.7.0.tgz -C kvorum --strip-components=1 && cd kvorum
#   openssl rand -hex 32 > deploy/cluster.secret
#   openssl rand -hex 32 > deploy/password.secret
#   chmod 644 deploy/*.secret      # the containers read them as uid 1000
#   docker compose -f deploy/compose.yaml up --build --wait
#   redis-cli -p 7001 -a "$(cat deploy/password.secret)"
#
# After a change, a plain `up` would restart all nodes at once. Replace them one at a time, and
# begin with n1, which builds the image:
#
#   docker compose -f deploy/compose.yaml exec n1 kvorum safe-to-stop n1 --wait
#   docker compose -f deploy/compose.yaml up --build --wait n1
#
# Sentinel clients inside this network use the sentinels n3:10001, n2:10001 and n1:10001.
#
# For three machines, copy the same secret files to each machine, and put the host names of the
# machines into KVORUM_CLUSTER. Set the ports of every service to 7001:7001, 8001:8001 and
# 9001:9001; for Sentinel clients, add 10001:10001 and 11001:11001. Then, on each machine, build the
# image and start that machine's service:
#
#   docker compose -f deploy/compose.yaml build
#   docker compose -f deploy/compose.yaml up --detach n2

name: kvorum

x-environment: &environment
  KVORUM_CLUSTER: n1=n1:7001,n2=n2:7001,n3=n3:7001
  KVORUM_PEER: "[::]:9001"
  KVORUM_CLUSTER_SECRET_FILE: /run/secrets/cluster
  KVORUM_PASSWORD_FILE: /run/secrets/password

x-node: &node
  image: kvorum
  pull_policy: never
  restart: unless-stopped
  init: true
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # 384 MB for --memory, 300 MB for the process, and room for connections and the page cache.
  mem_limit: 1g
  ulimits: { nofile: 65536 }
  stop_grace_period: 30s
  secrets: [cluster, password]

services:
  n1:
    <<: *node
    # Only this service builds the image, because concurrent builds of one tag conflict.
    build: { context: .., dockerfile: deploy/Dockerfile }
    environment: { <<: *environment, KVORUM_NODE_ID: n1 }
    ports: ["127.0.0.1:7001:7001", "127.0.0.1:8001:8001"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment: { <<: *environment, KVORUM_NODE_ID: n2 }
    ports: ["127.0.0.1:7002:7001", "127.0.0.1:8002:8001"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment: { <<: *environment, KVORUM_NODE_ID: n3 }
    ports: ["127.0.0.1:7003:7001", "127.0.0.1:8003:8001"]
    volumes: ["n3:/data"]

secrets: { cluster: { file: cluster.secret }, password: { file: password.secret } }
volumes: { n1: {}, n2: {}, n3: {} }
