# multipathd, and the paths that it knows.

# No udevd runs here: multipathd finds in udev's records that the disks are ready for use.
record_disks() {
  mkdir -p /run/udev/data
  for disk in $(disks); do
    # "naa.600..." of page 83h; scsi_id writes its kind, 3, before it.
    wwid=$(cut -c5- "/sys/block/$disk/device/wwid")
    printf 'I:1\nE:ID_SERIAL=3%s\nE:ID_WWN=0x%s\n' "$wwid" "$wwid" \
      >"/run/udev/data/b$(cat "/sys/block/$disk/dev")"
  done
}

paths() {
  multipathd show paths format "%d %t %T %p" | tail -n +2
}

# paths_are COUNT STATE
paths_are() {
  paths
  [ "$(paths | grep -c " $2 ")" = "$1" ]
}

# start_multipathd PATHS: sets `device` to the first map.
start_multipathd() {
  record_disks
  DM_DISABLE_UDEV=1 multipathd -d -v2 >/tmp/multipathd.log 2>&1 &
  until_true paths_are "$1" "active ready" || return 1
  device=/dev/mapper/mpatha
  [ -b "$device" ]
}
