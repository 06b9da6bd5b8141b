# shellcheck shell=bash disable=SC2034 # scenes.sh uses the variables.
# The Debian package: the service has its own user, and the operator is root.
etc=/etc/streamkeeper disk=/var/lib/streamkeeper data=/var/lib/streamkeeper/streams
url=http://127.0.0.1:4437 client_options=

install_version() { # old|new
    # The real machine may have an installation of its own. Removing `auto-update` keeps dpkg from indexing man pages.
    dpkg --purge streamkeeper
    rm -rf $etc /etc/systemd/system/streamkeeper.* /var/lib/{,private/}streamkeeper /var/lib/man-db/auto-update
    if [ "$1" = old ]; then
        dpkg-deb --raw-extract /downloads/new/*.deb /tmp/old
        cp /downloads/old/streamkeeper /tmp/old/usr/bin
        sed -i 's/^Version: .*/Version: 0.0.1/' /tmp/old/DEBIAN/control
        # Change the sample, so that the upgrade finds both the package's and the operator's configuration changed.
        echo '# An older sample.' >>/tmp/old$etc/streamkeeper.toml
        dpkg-deb -Znone --build /tmp/old /downloads/old/streamkeeper.deb
    fi
    dpkg --install "/downloads/$1"/*.deb
}

create_keys() { follow production 'key create'; }
share_keys() { follow production chgrp; }

set_up() {
    share_keys
    block production 'keys = ' >>streamkeeper.toml
    follow production 'streamkeeper config check'
    listen_at 127.0.0.1:4437
}

listen_at() { # ADDRESS
    follow production 'systemctl enable --now' "s|127.0.0.1:4437|$1|; /doctor/d"
    # The command waits only seconds for the server.
    eventually enter "$(block production 'systemctl enable --now' | grep doctor)"
}

start() { systemctl start streamkeeper; }
stop() { systemctl stop streamkeeper; }
to_host_paths() { cat; }
operate() { bash -c "$1 --token-file operator.key"; }
apply_rule() { enter "$(inline operations 'systemctl reload streamkeeper')"; }
repair() { follow operations backups/damaged "${1:-}"; }
upgrade() { (cd /downloads/new && follow upgrading dpkg); }
use_credentials() { eval "$(block object-storage streamkeeper.env)"; }
restore() { follow operations 'streamkeeper restore' "s|/backups/monday|$1|"; }

# Nothing to do: the manual's restore procedure moves the old data aside.
set_data_aside() { :; }

back_up() {
    local job
    job=$(block production mountpoint | sed 's/.* root //; s/\\%/%/')
    # This machine has no journal.
    job="logger() { echo \"\$*\"; }; $job"
    unshare --mount sh -c "umount /backups; $job" | grep -- '-p err .*backup failed'
    sh -c "$job" >/run/said 2>&1
    if grep 'backup failed' /run/said; then return 1; fi
    mv /backups/????-??-?? /backups/monday
}
