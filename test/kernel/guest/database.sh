# A database in two files on two volumes, with each transaction in both.

# attach_volume NAME [PORTAL]: logs in, and sets `device`.
attach_volume() {
  iqn=$targets$1
  login "${2:-1}"
}

detach_volume() {
  iqn=$targets$1
  logout 1
}

. /scenarios/snapshots-open.sh

make_database() {
  for volume in first second; do
    mkdir -p "/mnt/$volume" && attach_volume "$volume" && make_fs ext4 &&
      mount -t ext4 "$device" "/mnt/$volume" || return 1
  done
  make_tables
}

make_tables() {
  for file in main second; do
    sql "create table $file.t(n integer primary key, data);" || return 1
  done
}

# Commits numbers until told to stop, and notes the last one.
write_database() {
  n=1
  echo 0 >/tmp/committed
  while [ ! -e /tmp/stop ]; do
    sql "
      begin;
      insert into main.t values($n, randomblob(3000));
      insert into second.t values($n, randomblob(3000));
      commit;" || break
    echo "$n" >/tmp/committed.new && mv /tmp/committed.new /tmp/committed
    n=$((n + 1))
  done
  echo "stopped at $n" >/tmp/stopped
}

has_committed() {
  [ "$(cat /tmp/committed)" -ge "$1" ]
}
