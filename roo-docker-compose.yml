# Runs Roo on Docker Swarm. See docs/how-to/swarm.md.
#
#   docker network create -d overlay --attachable forenet     # once
#   docker node update --label-add load_balancer=true NODE    # for each node that runs Roo
#   docker stack deploy -c roo-docker-compose.yml roo
#
# Change settings with `roo config set`: the cluster keeps them, and no task restarts. The variables below are optional,
# come from the deploying shell, and win over those settings. An empty value counts as unset.
version: "3.7"

services:
  roo:
    image: "${ROO_IMAGE:-roo:latest}"
    stop_grace_period: 35s # must exceed ROO_DRAIN_TIMEOUT (25s)
    networks:
      - forenet
    extra_hosts: # each node's own machine, for routes to its ports
      - "host.docker.internal:${ROO_HOST_ADDRESS:-host-gateway}"
    # Host mode preserves the addresses of IPv4 clients. For IPv6, see docs/tutorials/docker-swarm.md#ipv6.
    ports: # the API and Raft ports are not published
      - target: 80
        published: ${ROO_PUBLISH_HTTP:-80}
        protocol: tcp
        mode: host
      # For ROO_HTTP3; remove it if another program needs this UDP port. Keep it above the TCP entry:
      # when Docker merges a second stack file, it keeps only the last entry of each port number.
      - target: 443
        published: ${ROO_PUBLISH_HTTPS:-443}
        protocol: udp
        mode: host
      - target: 443
        published: ${ROO_PUBLISH_HTTPS:-443}
        protocol: tcp
        mode: host
    volumes:
      - roo-data:/data # node identity, store and certificates
      - roo-backups:/backups # a daily backup of the store
      - ${ROO_DOCKER_SOCKET:-/var/run/docker.sock}:/var/run/docker.sock:ro # to read services, labels and events
    healthcheck: # liveness only: Swarm must not restart Roo during a quorum loss
      test: ["CMD", "/usr/bin/roo", "healthcheck", "--timeout", "10s"]
      interval: 3s # an update goes on at the first check that passes
      timeout: 30s
      start_period: 60s
      retries: 60 # at least three minutes, so that a busy machine does not end a node that serves
    deploy:
      mode: global # one task per node
      endpoint_mode: dnsrr # roo_roo resolves to the tasks, so it also works on kernels without IPVS
      placement:
        constraints:
          - ${ROO_PLACEMENT:-node.labels.load_balancer==true}
      update_config: # one node at a time; the old task must release the ports first
        parallelism: 1
        order: stop-first
        delay: 10s
        failure_action: pause
      restart_policy:
        condition: any
        delay: 1s
    environment:
      # Common settings
      ROO_ACME_EMAIL: "${ROO_ACME_EMAIL:-}" # contact address for the Let's Encrypt account
      ROO_ACME_STAGING: "${ROO_ACME_STAGING:-}" # true uses Let's Encrypt's staging CA, for testing
      ROO_ACME_DIRECTORY: "${ROO_ACME_DIRECTORY:-}" # another ACME directory URL, internal (Roo's own CA) or off
      ROO_ACME_DNS: "${ROO_ACME_DNS:-}" # DNS-01 provider for wildcards, such as cloudflare, route53 or rfc2136:SERVER
      ROO_HTTP3: "${ROO_HTTP3:-}" # true also serves HTTP/3; allow the HTTPS port for UDP in your firewall
      ROO_DASHBOARD_HOST: "${ROO_DASHBOARD_HOST:-}" # serve the dashboard at https://NAME, with a login by token; default off
      ROO_DASHBOARD_OIDC_POLICY: "${ROO_DASHBOARD_OIDC_POLICY:-}" # log in there with this policy's OpenID Connect provider; default off
      ROO_DASHBOARD_ADMIN_GROUPS: "${ROO_DASHBOARD_ADMIN_GROUPS:-}" # groups that get admin rights by that login
      ROO_DASHBOARD_READ_GROUPS: "${ROO_DASHBOARD_READ_GROUPS:-}" # groups that get read-only rights by that login
      ROO_ACCESS_LOG: "${ROO_ACCESS_LOG:-}" # access log: stdout or a file; default off
      ROO_LOG: "${ROO_LOG:-}" # log level: warn, info or debug; default info
      ROO_TRUSTED_PROXIES: "${ROO_TRUSTED_PROXIES:-}" # trust X-Forwarded-* headers from these CIDRs, or those listed at these URLs
      ROO_PROXY_PROTOCOL_FROM: "${ROO_PROXY_PROTOCOL_FROM:-}" # accept the PROXY protocol from these CIDRs
      ROO_RESPONSE_TIMEOUT: "${ROO_RESPONSE_TIMEOUT:-}" # wait for upstream response headers; default 60s
      ROO_CONNECTIONS: "${ROO_CONNECTIONS:-}" # maximum client connections per node; default 20000
      # Docker fills an empty value from the deploying shell. The blank keeps that shell's own proxy out of the service.
      HTTPS_PROXY: "${ROO_HTTPS_PROXY:- }" # forward proxy for the CA and other outside services, as http://HOST:PORT
      NO_PROXY: "${ROO_NO_PROXY:- }" # names and CIDRs that are called without it

      # Defaults for running in a container
      ROO_DATA_DIR: "${ROO_DATA_DIR:-/data}"
      ROO_BACKUP_DIR: "${ROO_BACKUP_DIR:-/backups}" # off writes no backups
      ROO_HTTP: "${ROO_HTTP:-:80}"
      ROO_HTTPS: "${ROO_HTTPS:-:443}"
      ROO_PUBLISH_HTTPS: "${ROO_PUBLISH_HTTPS:-443}"
      ROO_API: "${ROO_API:-:6299}"
      ROO_RAFT: "${ROO_RAFT:-:6300}"
      ROO_SERVICE: "{{.Service.Name}}"
      ROO_MACHINE_NAME: "{{.Node.Hostname}}" # the default of ROO_HOSTNAME; a node's identity is in its volume
      ROO_RESOLVER: "${ROO_RESOLVER:-127.0.0.11}"
      ROO_SWARM: "${ROO_SWARM:-true}"

      # DNS provider credentials are passed through if set, and `docker service inspect` shows them.
      # Prefer Docker secrets. See docs/how-to/dns-providers.md. AWS keys are set as ROUTE53_*, so that
      # the deploying shell's own keys stay out of the service. Docker fills an empty value from the shell, hence the blank.
      AWS_ACCESS_KEY_ID: "${ROUTE53_ACCESS_KEY_ID:- }"
      AWS_ACCESS_KEY_ID_FILE:
      AWS_ENDPOINT_URL_ROUTE_53:
      AWS_HOSTED_ZONE_ID:
      AWS_SECRET_ACCESS_KEY: "${ROUTE53_SECRET_ACCESS_KEY:- }"
      AWS_SECRET_ACCESS_KEY_FILE:
      AWS_SESSION_TOKEN: "${ROUTE53_SESSION_TOKEN:- }"
      AWS_SESSION_TOKEN_FILE:
      CF_DNS_API_TOKEN:
      CF_DNS_API_TOKEN_FILE:
      CLOUDFLARE_DNS_API_TOKEN:
      CLOUDFLARE_DNS_API_TOKEN_FILE:
      DESEC_TOKEN:
      DESEC_TOKEN_FILE:
      DO_AUTH_TOKEN:
      DO_AUTH_TOKEN_FILE:
      HETZNER_API_TOKEN:
      HETZNER_API_TOKEN_FILE:
      OVH_APPLICATION_KEY:
      OVH_APPLICATION_KEY_FILE:
      OVH_APPLICATION_SECRET:
      OVH_APPLICATION_SECRET_FILE:
      OVH_CONSUMER_KEY:
      OVH_CONSUMER_KEY_FILE:
      OVH_ENDPOINT:
      OVH_ENDPOINT_FILE:

      # All other settings are passed through if set. See docs/reference/configuration.md.
      ROO_ACCESS_LOG_FORMAT:
      ROO_ACCESS_LOG_MASK:
      ROO_ACCESS_LOG_ONLY:
      ROO_ACME_CA_FILE:
      ROO_ACME_CHALLENGE:
      ROO_ACME_DNS_ACCOUNTS:
      ROO_ACME_DNS_DELAY:
      ROO_ACME_DNS_KEY:
      ROO_ACME_DNS_SECRET:
      ROO_ACME_DNS_SECRET_FILE:
      ROO_ACME_DNS_SERVERS:
      ROO_ACME_DNS_WAIT:
      ROO_ACME_EAB:
      ROO_ACME_EAB_FILE:
      ROO_ACME_KEY:
      ROO_ACME_LIMITS:
      ROO_ACME_PROBE:
      ROO_ACME_PROFILE:
      ROO_ACME_RESOLVER:
      ROO_ACME_VISITS:
      ROO_ACME_WILDCARDS:
      ROO_ADVERTISE:
      ROO_API_LOCKED:
      ROO_API_TLS:
      ROO_APPLY:
      ROO_AUDIT:
      ROO_AWAIT_RESTORE:
      ROO_BACKUP_EVERY:
      ROO_BACKUP_KEEP:
      ROO_BODY_TIMEOUT:
      ROO_CALLBACK:
      ROO_CALLBACK_COOLDOWN:
      ROO_CALLBACK_FIRST_RUN_DELAY:
      ROO_CALLBACK_TIMEOUT:
      ROO_CERTS_DIR:
      ROO_CONFIG:
      ROO_CONNECT_TIMEOUT:
      ROO_DEAD_AFTER:
      ROO_DEBUG:
      ROO_DEFAULT_SNI:
      ROO_DISCOVERY_TTL:
      ROO_DISPATCH:
      ROO_DNS:
      ROO_DNS_LISTEN:
      ROO_GOSSIP_KEY:
      ROO_GOSSIP_KEY_FILE:
      ROO_GOSSIP_SEEDS:
      ROO_GOSSIP_LISTEN:
      ROO_GOSSIP_ADVERTISE:
      ROO_GOSSIP_FANOUT:
      ROO_GOSSIP_INTERVAL:
      ROO_DOCKER_CA:
      ROO_DOCKER_CERT:
      ROO_DOCKER_HOST:
      ROO_DOCKER_KEY:
      ROO_DRAIN_TIMEOUT:
      ROO_EXPECT:
      ROO_FAILOVER_DNS:
      ROO_FEATURE_LEVEL:
      ROO_FILE_ROOTS:
      ROO_HEADER_BYTES:
      ROO_HEADER_TIMEOUT:
      ROO_HOSTNAME:
      ROO_IDLE_TIMEOUT:
      ROO_LABELS:
      ROO_LABELS_FROM:
      ROO_LABELS_PATH:
      ROO_LATENCY_FILE:
      ROO_NATS_CA:
      ROO_NATS_KEEP_ALIVE:
      ROO_NATS_SUBJECT:
      ROO_NATS_URL:
      ROO_NATS_URL_FILE:
      ROO_NODE_EXPORTER_PORT:
      ROO_NOTIFY:
      ROO_NOTIFY_AFTER:
      ROO_NOTIFY_FILE:
      ROO_NOTIFY_FORMAT:
      ROO_ADDRESS_LISTS:
      ROO_ADDRESS_LIST_INTERVAL:
      ROO_BAN_EXEMPT:
      ROO_CROWDSEC:
      ROO_CROWDSEC_INTERVAL:
      ROO_CROWDSEC_KEY:
      ROO_CROWDSEC_KEY_FILE:
      ROO_GEOIP:
      ROO_OTLP_ENDPOINT:
      ROO_OTLP_HEADERS:
      ROO_OTLP_HEADERS_FILE:
      ROO_OUTGOING_CA_FILE:
      ROO_PEERS:
      ROO_RAFT_NEEDS_PEERS:
      ROO_REGISTER:
      ROO_REQUEST_RECORD:
      ROO_RETIRE_AFTER:
      ROO_ROUTE_PORTS:
      ROO_RUNTIME_LABELS_FILE:
      ROO_SECRET:
      ROO_SECRET_FILE:
      ROO_SITE_BYTES:
      ROO_START_DELAY:
      ROO_STOP_DELAY:
      ROO_STORE_BYTES:
      ROO_BUFFER_BYTES:
      ROO_MEMORY_BUDGET:
      ROO_CACHE_BYTES:
      ROO_CLIENT_KEEPALIVE:
      ROO_TOKEN:
      ROO_TOKEN_FILE:
      ROO_TRACE:
      ROO_TRAEFIK_ENTRYPOINTS:
      ROO_TRAEFIK_DEFAULT_RULE:
      ROO_TRAEFIK_TRANSPORTS:
      ROO_TRAEFIK_EXPOSED_BY_DEFAULT:
      ROO_TUNNEL_TIMEOUT:
      ROO_UNIX_UPSTREAMS:
      ROO_UPGRADE_DRAIN_TIMEOUT:
      ROO_UPSTREAM_IDLE_TIMEOUT:
      ROO_VOTERS_MAX:
      ROO_WORKERS:
      ROO_ALLOW_ORIGIN:
      ROO_IGNORE_PROXY_OPTIONS:
      ROO_PROXY_DAILY_LIMIT:
      ROO_AUTHORIZE_SUBPATHS:

networks:
  forenet:
    name: "${ROO_NETWORK:-forenet}" # set it to use an existing network, such as Traefik's
    external: true

volumes:
  roo-data:
    name: "${ROO_VOLUME:-}" # default STACK_roo-data; set it to reuse the volume of another stack
    labels:
      com.roo.data: "true" # lets Roo report this volume if a later deployment forgets it
  roo-backups:
