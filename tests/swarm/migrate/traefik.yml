# Traefik, with a middleware in its own labels, and a service on two networks that uses it. The password is `password`.
version: "3.7"
services:
  traefik:
    image: traefik
    command:
      - --global.checknewversion=false
      - --global.sendanonymoususage=false
      - --log.level=INFO
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=2
      - --entrypoints.web.address=:80
      - --entrypoints.web.http.redirections.entrypoint.to=websecure
      - --entrypoints.websecure.address=:443
      - --entrypoints.websecure.http.tls.certresolver=le
      - --certificatesresolvers.le.acme.caserver=${PEBBLE}
      - --certificatesresolvers.le.acme.keytype=EC256
      - --certificatesresolvers.le.acme.storage=/letsencrypt/acme.json
      - --certificatesresolvers.le.acme.httpchallenge.entrypoint=web
    environment: [LEGO_CA_CERTIFICATES=/pebble.pem]
    networks: [proxy]
    ports:
      - { target: 80, published: 80, mode: host }
      - { target: 443, published: 443, mode: host }
      # No client uses these two, but the switch must remove them too.
      - { target: 443, published: 443, protocol: udp, mode: host }
      - { target: 80, published: 8000, mode: ingress }
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "letsencrypt:/letsencrypt"]
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.middlewares.staff.basicauth.users=alice:$$apr1$$jm0VfJPM$$4diALCptBApgqyf4sxKKS1
        - traefik.http.services.unused.loadbalancer.server.port=1
        # Without a router Traefik adds one for the service's name, and orders a certificate for it.
        - traefik.http.routers.unused.rule=Host(`unused.example`)
        - traefik.http.routers.unused.entrypoints=web
  admin:
    image: shop-api
    networks: [backend, proxy]
    deploy:
      labels:
        - traefik.enable=true
        - traefik.swarm.network=proxy
        - traefik.http.routers.admin.rule=Host(`admin.example`)
        - traefik.http.routers.admin.entrypoints=websecure
        - traefik.http.routers.admin.middlewares=staff
        - traefik.http.services.admin.loadbalancer.server.port=8080
networks:
  backend:
  proxy: { external: true }
volumes:
  letsencrypt:
