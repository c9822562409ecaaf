# Three nodes with TLS and API keys. Create the certificates before the first start: see docs/operations/compose.md.
name: muster

x-container: &container
  image: ${MUSTER_IMAGE:-localhost/muster:0.5.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  restart: unless-stopped
  stop_grace_period: 60s
  # The default memory_limit of a node is half of this.
  mem_limit: ${MUSTER_CONTAINER_MEMORY:-2g}
  ulimits:
    nofile: 65536
  configs:
    - source: cluster
      target: /etc/muster/cluster.toml

services:
  muster-1:
    <<: *node
    command: [server, --node, "1"]
    ports: ["127.0.0.1:7001:7001"]
    volumes: [tls:/etc/muster/tls, data-1:/var/lib/muster]

  muster-2:
    <<: *node
    command: [server, --node, "2"]
    ports: ["127.0.0.1:7002:7001"]
    volumes: [tls:/etc/muster/tls, data-2:/var/lib/muster]

  muster-3:
    <<: *node
    command: [server, --node, "3"]
    ports: ["127.0.0.1:7003:7001"]
    volumes: [tls:/etc/muster/tls, data-3:/var/lib/muster]

  # Runs `muster tls` on the certificate volume. The profile excludes it from `docker compose up`.
  tls:
    <<: *container
    profiles: [tools]
    entrypoint: [/usr/bin/muster, tls]
    network_mode: none
    volumes: [tls:/etc/muster/tls]

configs:
  cluster:
    file: cluster.toml

volumes:
  tls:
  data-1:
  data-2:
  data-3:
