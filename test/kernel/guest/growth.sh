# ext4 on a thin volume gets one file after another, until the test has seen enough. The test looks
# at the cluster after each file, and answers by creating a volume.
iqn=${targets}disk0
written=0

# Each file has 8 MiB of random data, which neither deduplication nor compression shrinks.
add_file() {
  written=$((written + 8))
  dd if=/dev/urandom of=/tmp/file bs=1M count=8 iflag=fullblock &&
    dd if=/tmp/file of="/mnt/$written" bs=1M conv=fsync &&
    echo "$(md5sum </tmp/file | cut -d' ' -f1)  $written" >>/tmp/sums
}

fill_until_enough() {
  until is_offered enough; do
    add_file || return 1
    echo "GUEST asks written $written" >/dev/console
    until_true is_offered "seen-$written" || return 1
  done
}

verify_files() {
  (cd /mnt && md5sum -c -s /tmp/sums)
}

step "growth: log in" login 1
step "growth: mkfs" make_fs ext4
step "growth: mount" mount -t ext4 "$device" /mnt
step "growth: write past the old capacity" fill_until_enough
step "growth: remount" remount ext4
step "growth: all files are as written" verify_files
step "growth: umount" umount /mnt
step "growth: fsck" check_fs ext4
step "growth: log out" logout 1
step "growth: no I/O error in the kernel log" no_io_error_in_the_kernel_log
