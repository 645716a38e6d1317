import { rmSync } from "node:fs";
import { join } from "node:path";
import { devicePathOf } from "../../../control/api/hosts/multipath-config.ts";
import { outputOf } from "../run-program-io.ts";
import { type HostMachine, replaceFile, textAt } from "./host-machine-io.ts";
import { type Disk, nodeArguments } from "./iscsi-sessions-io.ts";

/**
 * A systemd unit for each attached volume, which does what open-iscsi's own service does not:
 *
 * - It repeats the login until every portal has answered. After a power failure, a host often
 *   starts before its cluster.
 * - At the start of a shutdown, it switches queueing off. Otherwise a host whose cluster has gone
 *   first waits for ever to unmount. Nothing is ordered after the unit, so it stops at once.
 *
 * It runs no program of END, so the disk returns whatever becomes of END's package.
 */

const unitFolder = "/etc/systemd/system";

function bootUnitOf(volume: string): string {
  return `endisk-attach-${volume}.service`;
}

function unitText(volume: string, disk: Disk, machineId: string): string {
  const login = `iscsiadm ${nodeArguments(disk).join(" ")} --login`;
  // iscsiadm's exit code cannot tell: a session that exists hides the failure of another.
  const count = `grep -slx naa.${disk.wwn} /sys/block/sd*/device/wwid | wc -l`;
  const device = devicePathOf(disk.wwn);
  // multipathd lets commands time out while it waits for paths that have just died.
  const disable = `multipathd disablequeueing map $$(basename $$(readlink ${device})) | grep -qx ok`;
  const isStopping = '[ "$$(systemctl is-system-running)" = stopping ]';
  return `# Written by \`endisk attach ${volume}\`, and removed by \`endisk detach ${volume}\`.
[Unit]
Description=END volume ${volume}
# A copy of this machine must not write to the same disk.
ConditionHost=${machineId}
# iscsi.service logs out at shutdown, after the file systems are unmounted.
Wants=network-online.target iscsid.service iscsi.service multipathd.service
After=network-online.target iscsid.service iscsi.service multipathd.service

[Service]
RemainAfterExit=yes
ExecStart=/bin/sh -c 'until [ $$(${count}) -ge ${disk.portals.length} ]; do ${login}; sleep 5; done'
ExecStop=-/bin/sh -c 'if ${isStopping}; then while [ -e ${device} ] && ! ${disable}; do sleep 1; done; fi'

[Install]
WantedBy=multi-user.target
`;
}

/** Makes the disk return at each boot, and goes on trying the portals that have not answered. */
export async function installBootUnit(
  host: HostMachine,
  volume: string,
  disk: Disk,
  machineId: string,
): Promise<void> {
  const unit = bootUnitOf(volume);
  replaceFile(host, `${unitFolder}/${unit}`, unitText(volume, disk, machineId));
  await outputOf(host.run, "systemctl", ["enable", unit]);
  await outputOf(host.run, "systemctl", ["restart", unit]);
}

export async function removeBootUnit(host: HostMachine, volume: string): Promise<void> {
  const unit = bootUnitOf(volume);
  if (textAt(host, `${unitFolder}/${unit}`) === "") return;
  await outputOf(host.run, "systemctl", ["disable", "--now", unit]);
  rmSync(join(host.root, unitFolder, unit));
  await outputOf(host.run, "systemctl", ["daemon-reload"]);
}
