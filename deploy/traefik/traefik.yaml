# Traefik 3 in front of Streamkeeper: the static configuration. streamkeeper.yaml has the route.
entryPoints:
  websecure:
    address: ":443"
    http:
      # Otherwise a request for the stream `a//b` reaches `a/b`. This applies to all routes of the entry point.
      sanitizePath: false
    transport:
      respondingTimeouts:
        # The default of 60 s would limit the whole time of a live append. Streamkeeper ends bodies that stall.
        # This applies to all routes of the entry point.
        readTimeout: 0

providers:
  file:
    filename: /etc/traefik/streamkeeper.yaml
