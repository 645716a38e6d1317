# A database in two files on two volumes, each transaction in both. Snapshots of both volumes are
# taken while it is written; each one opens like a machine that lost power: the file systems are
# clean, and both files have the same transactions, with all that were committed before.

. /scenarios/database.sh

# round NUMBER
round() {
  known=$(cat /tmp/committed)
  echo "GUEST asks snapshot $1" >/dev/console
  until_true is_offered "second-$1" || return 1
  attach_volume "first-$1" || return 1
  copy=$device
  attach_volume "second-$1" || return 1
  unshare -m sh -c ". /scenarios/snapshots-open.sh; open_copies $copy $device $known" || return 1
  e2fsck -f -n "$copy" && e2fsck -f -n "$device" || return 1
  detach_volume "first-$1" && detach_volume "second-$1" || return 1
  echo "GUEST asks drop $1" >/dev/console
}

end_database() {
  touch /tmp/stop
  until_true [ -e /tmp/stopped ] && [ "$(cat /tmp/committed)" -gt 5 ] &&
    [ "$(sql 'pragma main.integrity_check; pragma second.integrity_check;' | sort -u)" = ok ]
}

step "snapshots: a database on two volumes" make_database
write_database &
step "snapshots: the database is in use" until_true has_committed 3
for number in $(seq "$rounds"); do
  step "snapshots: round $number" round "$number"
done
step "snapshots: the database itself is whole" end_database
