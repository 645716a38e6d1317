/** What END tells multipath-tools. The guide and the dashboard show the same text. */

export const multipathConfigPath = "/etc/multipath/conf.d/endisk.conf";

/**
 * Prefers the path to the brick that serves the volume, and queues I/O while no path works. It has
 * no `defaults` section, which would change the disks of other vendors. Some kernels, such as
 * that of Talos, lack the default selector.
 */
export const multipathConfig = `devices {
  device {
    vendor "ENDISK"
    product ".*"
    path_grouping_policy group_by_prio
    path_selector "round-robin 0"
    prio alua
    path_checker tur
    failback immediate
    no_path_retry queue
  }
}
`;

/** multipath's name for the disk with this WWN (32 hex digits, with or without 0x). 3 means NAA. */
export function wwidOf(wwn: string): string {
  return `3${wwn.replace(/^0x/, "")}`;
}

/** The link to the multipath device. Unlike the `wwn-` link, it never names a single path. */
export function devicePathOf(wwn: string): string {
  return `/dev/disk/by-id/dm-uuid-mpath-${wwidOf(wwn)}`;
}
