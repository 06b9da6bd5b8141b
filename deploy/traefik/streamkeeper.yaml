# The route to Streamkeeper. Start Streamkeeper with --keys and --public-url https://streams.example, and with
# --cors-origin https://app.example for each other origin whose pages use it.
#
# Over HTTP/1.1, Traefik passes on the refusal of a live append only at the end of the body. Writers that must stop at
# once use HTTP/2, or ordinary appends as the packages for answers do.
http:
  routers:
    streamkeeper:
      # Only the streams are public. The web pages (/streams/NAME) and /readyz are not.
      rule: Host(`streams.example`) && PathPrefix(`/v1/stream`)
      entryPoints: [websecure]
      service: streamkeeper
      tls: {}
  services:
    streamkeeper:
      loadBalancer:
        serversTransport: streamkeeper
        servers:
          - url: http://127.0.0.1:4437
        responseForwarding:
          # Live data is sent on at once.
          flushInterval: -1
  serversTransports:
    streamkeeper:
      forwardingTimeouts:
        # Shorter than --keep-alive (75 s).
        idleConnTimeout: 60s

tls:
  certificates:
    - certFile: /etc/ssl/streams.example.pem
      keyFile: /etc/ssl/private/streams.example.key
