import { z } from "zod";
import { type ClusterState, isReachable } from "../../brick/cluster/cluster-state.ts";
import { DiskError, type Network } from "../../brick/platform/platform.ts";
import type { Calls } from "../../brick/rpc/calls.ts";
import { json, message } from "../../brick/rpc/message.ts";
import type { Command } from "../state/commands.ts";

/**
 * A brick stops at once when its disk fails, and to the others that looks like a reboot. So it
 * sends one last message to the voters, which record it: the brick itself may be the leader, and
 * cannot wait for an answer. If the message is lost, the brick counts as silent.
 */

/** The errors of a dead device, or of a file system that has found damage and given up. */
const failureCodes = ["EIO", "EROFS", "EUCLEAN", "EBADMSG", "ENXIO", "ENODEV", "EREMOTEIO"];

/**
 * Says that the sender stops because its disk has failed, so that its rebuild begins at once. A
 * disk that was only unmounted is intact: status names that cause, but the rebuild waits.
 */
export const diskFailureMessage = message({
  type: 70,
  level: 2,
  request: json(z.object({ boot: z.int().min(0), isUnmounted: z.literal(true).exactOptional() })),
});

/** Tells the voters if the reason for which this brick stops is a failed or unmounted disk. */
export function reportDiskFailure(
  reason: unknown,
  {
    calls,
    network,
    state,
    boot,
  }: { calls: Calls; network: Network; state: ClusterState; boot: number },
): void {
  if (!(reason instanceof DiskError)) return;
  const isUnmounted = reason.code === "ESTALE";
  if (!isUnmounted && !failureCodes.includes(reason.code)) return;
  const report = { boot, ...(isUnmounted && { isUnmounted }) };
  for (const { number } of Object.values(state.bricks).filter(
    (it) => it.voter && isReachable(it),
  )) {
    calls.tell(number, diskFailureMessage, diskFailureMessage.request.encode(report));
  }
  network.flush?.();
}

export function serveDiskFailures(calls: Calls, submit: (command: Command) => Promise<unknown>) {
  calls.handle(diskFailureMessage, ({ boot, isUnmounted }, _reply, number) => {
    void submit({ type: "noteDiskFailure", number, boot, ...(isUnmounted && { isUnmounted }) });
  });
}
