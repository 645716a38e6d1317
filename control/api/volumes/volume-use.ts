import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { initiatorNameOf } from "../../../brick/logical-unit/iscsi-name.ts";
import { pauseFor } from "../../../brick/platform/pause.ts";
import { hasFeature } from "../../../brick/rpc/feature-level.ts";
import type { BrickNode } from "../../node/brick-node.ts";
import { findUsers, usersText } from "../../node/volume-users.ts";
import { bricksText } from "../../state/counted-text.ts";
import { orphansPerVolumeMax } from "../../state/volumes/deletion-commands.ts";
import { Refusal } from "../admin/refusal.ts";

/**
 * Some commands take a volume or its data from its hosts, and are refused while it has holders,
 * connected or away. If they are forced, the state machine ends the sessions (holder-fences.ts).
 *
 * At feature level 1 only the portals know their sessions. The hosts of a brick that is down get
 * `hostsReturnMs` to log in again, there or elsewhere, and then the check ignores that brick.
 */

/** Long enough for a brick to be declared down, and for its hosts to log in again. */
const waitMsMax = 25_000;
const askAgainMs = 200;

/**
 * Refuses with `conflict` if a host for which `isAffected` holds uses the volume, unless `force`
 * is set. It changes nothing. At feature level 1, it refuses with `unavailable` if a running brick
 * does not answer, and with `force` it returns the ports that the command must make orphans of.
 */
export async function checkUse(
  node: BrickNode,
  action: "delete" | "shrink" | "roll back" | "rename" | "change the access to",
  { uuid, name }: Pick<VolumeRecord, "uuid" | "name">,
  force: boolean,
  isAffected: (host: string) => boolean = () => true,
): Promise<string[]> {
  if (force && hasFeature(node.control.state(), "holders")) return [];
  const { clock } = node.platform;
  const untilMs = clock.nowMs() + waitMsMax;
  const refusal = `cannot ${action} volume ${name}`;
  for (;;) {
    const { users, unknown } = await findUsers(node, [uuid], isAffected);
    const ports = users.map(({ port }) => port);
    if (force || ports.length + unknown.length === 0) return portsToRemember(ports);
    if (ports.length > 0) {
      const message = `${refusal}: ${usersText(node.control.state(), users)}; log out there first, or use --force`;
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
