import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { askAllUsers, usersText } from "../../node/volume-users.ts";
import { bricksText } from "../../state/counted-text.ts";
import { orphansPerVolumeMax } from "../../state/volumes/deletion-commands.ts";
import { Refusal } from "../admin/refusal.ts";

/**
 * Some commands take a volume or its data from its hosts, and are refused while it is in use. Only
 * the portals know their sessions, so all bricks are asked.
 *
 * A brick that is down cannot answer, and must not block the operator. Its lease has expired, so it
 * serves no host, but its hosts are about to log in again, there or elsewhere. So the check gives
 * them `hostsReturnMs` for that, and then ignores the brick.
 */

/** Long enough for a brick to be declared down, and for its hosts to log in again. */
const waitMsMax = 25_000;
const askAgainMs = 200;

/**
 * Checks that no host uses the volume, and otherwise refuses with `conflict`, or with `unavailable`
 * if a running brick does not answer. With `force`, it returns the hosts' ports instead. Only
 * the hosts for which `isAffected` holds count.
 */
export async function checkUse(
  node: BrickNode,
  action: "delete" | "shrink" | "roll back" | "rename" | "change the access to",
  { uuid, name }: Pick<VolumeRecord, "uuid" | "name">,
  force: boolean,
  isAffected: (host: string) => boolean = () => true,
): Promise<string[]> {
  const { clock } = node.platform;
  const untilMs = clock.nowMs() + waitMsMax;
  const refusal = `cannot ${action} volume ${name}`;
  for (;;) {
    const { ports: all, unknown } = await askAllUsers(node.calls, node.control.state(), uuid);
    const ports = all.filter((port) => isAffected(initiatorNameOf(port)));
    if (force || ports.length + unknown.length === 0) return portsToRemember(ports);
    if (ports.length > 0) {
      const message = `${refusal}: ${usersText(ports)}; log out there first, or use --force`;
      throw new Refusal("conflict", message);
    }
    if (clock.nowMs() >= untilMs) {
      const message = `${refusal}: ${bricksText(unknown)} did not say whether it is in use; try again, or use --force`;
      throw new Refusal("unavailable", message);
    }
    await pauseFor(clock, askAgainMs);
  }
}

/** As many as the state remembers. The hosts take turns, so that none crowds out another. */
function portsToRemember(ports: readonly string[]): string[] {
  return [...Map.groupBy(ports, initiatorNameOf).values()]
    .flatMap((ofHost) => ofHost.map((port, turn) => ({ port, turn })))
    .sort((a, b) => a.turn - b.turn)
    .slice(0, orphansPerVolumeMax)
    .map(({ port }) => port);
}
