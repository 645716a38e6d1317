import type { Live } from "../../../api/resources/cluster-resources.ts";

type Known = Pick<Live, "overview" | "bricks">;

/** The bricks' numbers, states and addresses, which a project's user gets without the bricks. */
export function portalsOf({ overview, bricks }: Known): NonNullable<Live["overview"]["portals"]> {
  return (
    overview.portals ??
    Object.values(bricks).flatMap(({ portalAddress, ...brick }) =>
      portalAddress === undefined ? [] : { ...brick, portalAddress },
    )
  );
}

/** Every portal serves every volume, so any brick that is up will do. Flash is faster. */
export function bestPortalOf(live: Known) {
  const bricks = portalsOf(live);
  const up = bricks.filter(({ reachable, status }) => reachable && status === "up");
  return up.find(({ lastChoice }) => !lastChoice) ?? up[0] ?? bricks[0]!;
}
