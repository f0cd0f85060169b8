# Three nodes behind HAProxy. Their settings are in .env: see docs/guides/three-nodes.md.
name: headwater

# The image sets the listen address, the data directory and --auth.
x-settings: &settings
  HEADWATER_DURABLE_IN: ${HEADWATER_DURABLE_IN:?set it in .env, for example to s3://S3_BUCKET/PREFIX}
  HEADWATER_ROOT_KEY: ${HEADWATER_ROOT_KEY:?set it in .env, from openssl rand -hex 32}
  # HAProxy is one of them, so its clients get compression and are limited by their own address.
  HEADWATER_TRUSTED_PROXIES: 10.44.37.0/24
  # HAProxy notices a stop within 1 s.
  HEADWATER_SHUTDOWN_DELAY: 6s
  # At most `fastinter` of haproxy.cfg.
  HEADWATER_DRAIN_TIMEOUT: 3s
  HEADWATER_STORE_TIMEOUT: 10s

x-node: &node
  image: ${NODE_IMAGE:?set it in .env to an image built from deploy/Dockerfile}
  env_file: .env
  restart: unless-stopped
  # Shutdown delay, drain timeout, store timeout, and 10 s.
  stop_grace_period: 29s
  healthcheck:
    test: [CMD, /usr/local/bin/headwater, check, --role, any]
    interval: 5s
    timeout: 5s
    retries: 4
    start_period: 1m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  node1:
    <<: *node
    environment: { <<: *settings, HEADWATER_ADVERTISE_URL: "http://node1:4437" }
    networks: { default: { ipv4_address: 10.44.37.11 } }
    volumes: ["cache1:/data"]

  node2:
    <<: *node
    environment: { <<: *settings, HEADWATER_ADVERTISE_URL: "http://node2:4437" }
    networks: { default: { ipv4_address: 10.44.37.12 } }
    volumes: ["cache2:/data"]

  node3:
    <<: *node
    environment: { <<: *settings, HEADWATER_ADVERTISE_URL: "http://node3:4437" }
    networks: { default: { ipv4_address: 10.44.37.13 } }
    volumes: ["cache3:/data"]

  balancer:
    image: haproxy:3.2
    # After the image's SIGUSR1, HAProxy refuses new clients while it waits for live readers.
    stop_signal: SIGTERM
    restart: unless-stopped
    ports: ["127.0.0.1:4437:4437"]
    networks: { default: { ipv4_address: 10.44.37.10 } }
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]

volumes:
  cache1:
  cache2:
  cache3:

# Fixed addresses, so that a new container is where haproxy.cfg expects it.
networks:
  default:
    ipam:
      config: [{ subnet: 10.44.37.0/24 }]
