import type { Live } from "../../../api/resources/cluster-resources.ts";

/** The bricks' numbers, states and addresses, which a project's user gets without the bricks. */
export function portalsOf({ overview, bricks }: Live): NonNullable<Live["overview"]["portals"]> {
  return (
    overview.portals ??
    Object.values(bricks).flatMap(({ portalAddress, ...brick }) =>
      portalAddress === undefined ? [] : { ...brick, portalAddress },
    )
  );
}
