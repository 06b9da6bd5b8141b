# Streamkeeper with keys and TLS. Put keys.json, cert.pem and key.pem beside this file, readable for user 65532:
#   streamkeeper key create --keys keys.json --grant '*:*'
# Put further settings into streamkeeper.toml. A retention rule that is a flag would end as soon as you forget it.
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
    # The credentials for object storage, as lines such as AWS_ACCESS_KEY_ID=...
    # env_file: streamkeeper.env
    ports:
      - "4437:4437"
    volumes:
      - data:/data
      - .:/etc/streamkeeper:ro
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Longer than --shutdown-timeout.
    stop_grace_period: 15s
    ulimits:
      nofile: 1048576
    restart: unless-stopped

volumes:
  data:
