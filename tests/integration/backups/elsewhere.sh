# Runs the script $1 as on a new server with PostgreSQL, MariaDB and MongoDB; needs namespaces of
# its own for mounts, the network and processes. They have no systemd, and no use for apt.
set -eu
for directory in /run /srv /var/log; do mount -t tmpfs -o mode=755 tmpfs $directory; done
mkdir /run/upper /run/work /run/postgresql /run/mysqld /run/mongodb
mount -t overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work overlay /etc
mkdir -p /etc/systemd/system /etc/cron.d
ip link set lo up
chown postgres /run/postgresql
bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)
cd /
runuser -u postgres -- "$bin/initdb" --no-sync -E UTF8 --auth-host=scram-sha-256 --auth-local=peer \
    /run/postgresql/data >/dev/null
runuser -u postgres -- "$bin/pg_ctl" -D /run/postgresql/data -l /run/postgresql/log start >/dev/null
mariadb="--no-defaults --user=root --datadir=/run/mysqld/data --innodb-log-file-size=8M"
mariadb-install-db $mariadb --skip-test-db >/dev/null
mariadbd $mariadb --socket=/run/mysqld/mysqld.sock >/dev/null 2>&1 &
if command -v mongod >/dev/null; then mongod --dbpath /run/mongodb --nounixsocket >/dev/null & fi
mariadb-admin --wait=60 ping >/dev/null 2>&1

apt-get() { :; }
systemctl() {
    unit=/etc/systemd/system/$3.service
    runuser -u "$(sed -n 's/^User=//p' "$unit")" -- $(sed -n 's/^ExecStart=//p' "$unit") >&2 &
}
. "$1"
