# Runs Roo on one machine: `docker compose up -d`. See docs/tutorials/one-machine.md.
# Change settings with `docker exec roo roo config set`. Variables in a .env file beside this one win over those settings.
# Those that are named below may also come from the shell.
services:
  roo:
    image: "${ROO_IMAGE:-roo:latest}"
    container_name: roo
    restart: unless-stopped
    stop_grace_period: 35s # must exceed ROO_DRAIN_TIMEOUT (25s)
    healthcheck: # each check costs Docker more CPU time than an idle Roo needs
      test: ["CMD", "/usr/bin/roo", "healthcheck", "--timeout", "10s"]
      interval: 15s
      timeout: 30s
      retries: 12
      start_period: 60s # current Docker checks every 5s until the first success; `start_interval` would fail before Docker 25
    logging:
      driver: json-file
      options:
        max-size: 10m
        max-file: "3"
    networks:
      - forenet
    extra_hosts: # the machine itself, for routes to its ports
      - "host.docker.internal:${ROO_HOST_ADDRESS:-host-gateway}"
    ports: # IPv4 only: without IPv6 on forenet, Docker gives all IPv6 clients a private address
      - "${ROO_PUBLISH_ADDRESS-0.0.0.0}:80:80" # Podman needs an empty ROO_PUBLISH_ADDRESS: docs/how-to/containers.md
      - "${ROO_PUBLISH_ADDRESS-0.0.0.0}:443:443"
      - "${ROO_PUBLISH_ADDRESS-0.0.0.0}:443:443/udp" # for ROO_HTTP3
      - "127.0.0.1:6299:6299" # the dashboard and the API
    volumes:
      - roo-data:/data # store, secret and certificates
      - roo-backups:/backups # a daily backup of the store
      - ${ROO_DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock:ro # to read labels and events
      # - ./sites:/sites:ro # for ROO_APPLY=/sites
    env_file: # docs/reference/configuration.md has all settings
      - path: .env
        required: false
    environment:
      ROO_SWARM: "${ROO_SWARM:-true}" # create routes from Docker labels
      ROO_API_LOCKED: "${ROO_API_LOCKED:-}" # false lets containers on forenet use the API without a token
      ROO_RAFT: "${ROO_RAFT:-127.0.0.1:6300}" # there are no other nodes
      ROO_ACME_EMAIL: "${ROO_ACME_EMAIL:-}" # contact address for the Let's Encrypt account
      ROO_ACME_STAGING: "${ROO_ACME_STAGING:-}" # true uses Let's Encrypt's staging CA, for testing
      ROO_ACME_DIRECTORY: "${ROO_ACME_DIRECTORY:-}" # another ACME directory URL, internal (Roo's own CA) or off
      ROO_ACME_CHALLENGE: "${ROO_ACME_CHALLENGE:-}" # dns-01 skips the challenges on ports 80 and 443
      ROO_ACME_DNS: "${ROO_ACME_DNS:-}" # DNS-01 provider, such as cloudflare
      CF_DNS_API_TOKEN: "${CF_DNS_API_TOKEN:-}" # for cloudflare
      ROO_TRUSTED_PROXIES: "${ROO_TRUSTED_PROXIES:-}" # networks of a CDN or load balancer, or URLs that list them
      ROO_HTTP3: "${ROO_HTTP3:-}" # true also serves HTTP/3
      ROO_BACKUP_DIR: "${ROO_BACKUP_DIR:-/backups}" # off writes no backups
      ROO_ACCESS_LOG: "${ROO_ACCESS_LOG:-}" # stdout or a file; default off

networks:
  forenet:
    name: forenet

volumes:
  roo-data:
    name: roo-data
  roo-backups:
    name: roo-backups
