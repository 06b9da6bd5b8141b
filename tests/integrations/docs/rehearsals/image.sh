# shellcheck shell=bash disable=SC2034 # scenes.sh uses the variables.
# The image with Compose: an unprivileged user, and a data directory that is a mount point with lost+found.
etc=/srv/clone/deploy disk=/run/volumes/data data=$disk
url=https://localhost:4437 client_options="--url $url --ca cert.pem"

install_version() { # old|new
    mkdir -p $etc
    cp /clone/deploy/{compose.yaml,streamkeeper.toml} $etc
    ln -sfn "/downloads/$1" /run/sources
    docker volume create data
}

create_keys() { follow docker 'key create'; }

# Nothing to do: the copied key files have kept their owner.
share_keys() { :; }

set_up() {
    follow docker 'docker run'
    url=http://127.0.0.1:4437 has_status 201 trial -X PUT
    enter "$(inline docker 'docker rm')"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost \
        -keyout key.pem -out cert.pem
    follow docker 'chown 65532 keys.json'
}

upgrade() {
    ln -sfn /downloads/new /run/sources
    enter "$(inline docker 'docker compose up -d --build')"
}

start() { docker compose up -d; }
stop() { docker compose stop; }
to_host_paths() { sed "s| /data| $data|; s|/etc/streamkeeper|$etc|g"; }
operate() { bash -c "$(block docker 'compose exec' | sed "s|streamkeeper du|$1|")"; }
apply_rule() { enter "$(inline docker 'docker compose restart')"; }
repair() { follow docker --repair "${1:-}"; }
back_up() { follow docker 'streamkeeper backup'; }
use_credentials() { chmod 600 streamkeeper.env && sed -i 's/# env_file/env_file/' compose.yaml; }
restore() { follow docker 'streamkeeper restore' "s|/backups/monday|$1|"; }

set_data_aside() {
    fails_with 'has data' restore /backups/monday
    sed -i 's/ data:/ restored:/' compose.yaml
}
