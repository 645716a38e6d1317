import type { BrickHealth } from "../../brick/cluster/brick-reports.ts";
import { brokenLinksMax } from "../../brick/cluster/broken-links.ts";
import { hasBadLinks } from "../../brick/cluster/placement/bypass.ts";
import type { Clock, Inquiries } from "../../brick/platform/platform.ts";
import type { Trace } from "../../brick/platform/traces.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import { LinkWatch } from "../../brick/rpc/link-watch.ts";
import type { Paths } from "../../brick/rpc/paths.ts";
import type { BrickNumber } from "../../brick/sizes.ts";
import type { Control } from "../control.ts";
import { bystandersOf } from "../membership/link-blame.ts";
import type { PortWatch } from "./port-watch.ts";

/** A brick that has been without a lease for so long probes its own links. */
const cutOffMs = { from: 1000, to: 10_000 };

/** Gives the watch over a brick's links what it needs of the cluster state. */
export function watchLinks(
  { self, inquiries: paths }: { self: BrickNumber; inquiries: Inquiries & Paths },
  clock: Clock,
  trace: Trace,
  control: () => Control | null,
): { links: LinkWatch; inquiries: Inquiries } {
  const isOn = () => control() !== null && hasFeature(control()!.state(), "networkChecks");
  const links = new LinkWatch({
    ...{ clock, trace, paths },
    addressOf: (peer) => (isOn() ? control()!.peers().get(peer)?.address : undefined),
    bystanders: (suspect) => bystandersOf(control()!.state(), [self, suspect]),
    watched: () => {
      if (!isOn()) return [];
      const [state, unleasedMs] = [control()!.state(), control()!.unleasedMs(clock.nowMs())];
      const isCutOff = unleasedMs > cutOffMs.from && unleasedMs < cutOffMs.to;
      const blamed = Object.values(state.bricks).filter(hasBadLinks);
      return [
        ...blamed.map(({ number }) => number),
        ...(isCutOff ? bystandersOf(state, [self]) : []),
      ];
    },
  });
  const inquiries: Inquiries = {
    ask: (...question) => paths.ask(...question),
    onQuestion: (answer) =>
      paths.onQuestion((from, question) => links.answer(question) ?? answer(from, question)),
  };
  return { links, inquiries };
}

/** Both watches find nothing before feature level 2, whose state has these fields. */
export function networkHealth(
  links: LinkWatch,
  ports: PortWatch | undefined,
): Pick<BrickHealth, "badLinks" | "closedPorts"> {
  const [badLinks, closedPorts = []] = [links.badLinks().slice(0, brokenLinksMax), ports?.closed];
  return {
    ...(badLinks.length > 0 && { badLinks }),
    ...(closedPorts.length > 0 && { closedPorts }),
  };
}
