# A host has 30 volumes, each with a path to all three bricks, and a file system in use on one of
# them. Every brick is stopped in good order and started again.

. /scenarios/paths.sh
volumes=30

# The timeouts are those of `endisk attach`.
log_in_everywhere() {
  sed -i 's/\(replacement_timeout\|noop_out_timeout\) = .*/\1 = 5/' /etc/iscsi/iscsid.conf
  for volume in $(seq $volumes); do
    iqn=${targets}disk$volume
    add_node 1 && add_node 2 && add_node 3 || return 1
  done
  iscsiadm -m node --loginall all && until_true all_disks_are_there
}

all_disks_are_there() {
  set -- /sys/block/sd*
  [ $# = $((3 * volumes)) ]
}

# in_background NAME COMMAND: repeats the command until stop_writers, or until it fails.
in_background() {
  (until [ -e /tmp/enough ]; do "$2" || exit 1; done) >"/tmp/$1.log" 2>&1 &
  writers="$writers $!"
}

stop_writers() {
  touch /tmp/enough
  for writer in $writers; do wait "$writer" || return 1; done
}

exercise_once() {
  rm -rf /mnt/exercised && mkdir /mnt/exercised && exerciser /mnt/exercised 1000 $RANDOM 0 ""
}

# Records when a direct write has ended. The gaps between these times are the pauses.
pulse() {
  dd if=/dev/urandom of=/mnt/pulse bs=4k count=1 oflag=direct conv=notrunc status=none &&
    read -r now _ </proc/uptime && echo "$now" >>/tmp/pulses && usleep 50000
}

# report_pause WHEN: prints the longest pause since the last report.
report_pause() {
  sleep 3
  awk -v when="$1" -v first="${reported:-1}" '
    NR > first && $1 - last > max { max = $1 - last }
    { last = $1 }
    END { printf "GUEST ok longest pause %s: %.2f s\n", when, max; print NR >"/tmp/reported" }
  ' /tmp/pulses
  read -r reported </tmp/reported
}

# Asks only once a second, to leave the processor to the writers.
bricks_with_paths() {
  sleep 1
  paths_are $(($1 * volumes)) "active ready"
}

# The test makes one more volume when it has seen enough.
wait_for_test() {
  until iscsiadm -m discovery -t sendtargets -p "$host:$(port_of 1)" -o nonpersistent |
    grep -q "${targets}finished\$"; do sleep 2; done
}

# Errors of single paths are expected: multipath sends those commands again.
no_error_above_multipath() {
  ! dmesg | grep -iE 'error.* dm-[0-9]|ext4-fs (error|warning)|aborting journal'
}

sed -i /polling_interval/d /etc/multipath.conf
step "reboots: log in to $volumes volumes at three portals" log_in_everywhere
step "reboots: multipathd joins the paths" start_multipathd $((3 * volumes))
step "reboots: the kernel follows ALUA" grep -q alua /sys/block/sda/device/dh_state
step "reboots: mkfs" make_fs ext4
step "reboots: mount" mount -t ext4 "$device" /mnt
step "reboots: write files" fill 4
in_background exerciser exercise_once
in_background pulse pulse
report_pause "before any stop"
for brick in 1 2 3; do
  echo "GUEST asks stop $brick"
  step "reboots: the paths to brick $brick are down" until_true bricks_with_paths 2
  report_pause "at the stop of brick $brick"
  echo "GUEST asks start $brick"
  step "reboots: all paths are up again" until_true bricks_with_paths 3
  report_pause "at the return of brick $brick"
done
echo "GUEST asks spread"
step "reboots: wait for the volumes to spread" wait_for_test
step "reboots: every operation succeeded, and read what was written" stop_writers
report_pause "while the volumes spread"
step "reboots: remount" remount ext4
step "reboots: earlier files are as written" verify /tmp/sums
step "reboots: umount" umount /mnt
step "reboots: fsck" check_fs ext4
step "reboots: no I/O error in the kernel log" no_error_above_multipath
