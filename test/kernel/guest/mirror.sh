# One ext4 spans two mirrored volumes: the second is its journal. A database on it is being written
# when its site, portal 1, is lost. After the failover it opens at the other site, portal 2: the file
# system is clean, and the database has every transaction that was committed.

. /scenarios/database.sh

# attach_both PORTAL: sets `device` and `journal`.
attach_both() {
  attach_volume second "$1" && journal=$device && attach_volume first "$1"
}

make_spanning_database() {
  attach_both 1 && mkfs.ext4 -q -F -b 4096 -O journal_dev "$journal" &&
    mkfs.ext4 -q -F -b 4096 -J "device=$journal" "$device" && mount -t ext4 "$device" /mnt &&
    mkdir /mnt/first /mnt/second && make_tables
}

# The lost site never answers again, so its disks fail at once.
lose_site() {
  for session in /sys/class/iscsi_session/*; do echo 1 >"$session/recovery_tmo"; done
  echo "GUEST asks disaster" >/dev/console
  until_true [ -e /tmp/stopped ]
}

# A secondary answers NOT READY, so the guest waits for a volume that the test makes last.
has_failed_over() {
  iscsiadm -m discovery -t sendtargets -p "$host:$(port_of 2)" -o nonpersistent |
    grep -q "${targets}failed-over\$"
}

open_at_secondary() {
  umount -l /mnt && attach_both 2 && mount -t ext4 -o "journal_path=$journal" "$device" /mnt &&
    has_transactions "$(cat /tmp/committed)" && umount /mnt && e2fsck -f -n -j "$journal" "$device"
}

step "mirror: a database on two volumes" make_spanning_database
write_database &
step "mirror: the database is in use" until_true has_committed 5
step "mirror: the primary site is lost" lose_site
step "mirror: the other site takes over" until_true has_failed_over
step "mirror: the database opens there" open_at_secondary
