# Streamkeeper with keys and TLS. Put keys.json, cert.pem and key.pem beside this file, readable for user 65532.
# docs/operations/docker.md shows how to create the keys.
# Put further settings into streamkeeper.toml. A retention rule that is a flag would end as soon as you forget it.
# The image's variables override `listen`, `admin-listen` and `data-dir` in that file, so give these three as flags.
services:
  streamkeeper:
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    command:
      - --config=/etc/streamkeeper/streamkeeper.toml
      - --keys=/etc/streamkeeper/keys.json
      - --tls-cert=/etc/streamkeeper/cert.pem
      - --tls-key=/etc/streamkeeper/key.pem
      # For Prometheus and the observer:
      # - --admin-listen=:4438
    # The credentials for object storage, as lines such as AWS_ACCESS_KEY_ID=...
    # env_file: streamkeeper.env
    ports:
      - "4437:4437"
      # The admin port has no TLS, so only this machine should reach it.
      # - "127.0.0.1:4438:4438"
    volumes:
      - data:/data
      - .:/etc/streamkeeper:ro
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Longer than --shutdown-timeout.
    stop_grace_period: 15s
    ulimits:
      # The default limit of systemd. An engine without privileges cannot exceed its own limit, and fails with "error setting
      # rlimit". Then lower this number to that limit (`ulimit -Hn`), or raise LimitNOFILE in the engine's unit.
      nofile: 524288
    restart: unless-stopped

volumes:
  data:
