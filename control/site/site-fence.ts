import { createHmac, timingSafeEqual } from "node:crypto";
import { isRemoved } from "../../brick/cluster/cluster-state.ts";
import { type ExpulsionNotice, hasExpelledAll } from "../../brick/cluster/records/sites.ts";
import { hasFeature } from "../../brick/rpc/feature-level.ts";
import { secretInForce } from "../api/secret-seal.ts";
import type { PairingDeps } from "./pairing.ts";

/**
 * The bricks that lose a forced quorum still have the pairing's secret, and may find a quorum of
 * their own. A paired site would take them for the cluster: it would send them writes that the
 * survivors never get, follow their old data, or fail over to them.
 *
 * So the first request on each connection, and its answer, name all bricks that the sender's side
 * has expelled. A site commits the longest such list that it has heard, and from then on refuses
 * every side that has not expelled all of them. It answers those with the survivors' notice, which
 * stops them. The notice is signed with their cluster's secret, so a site cannot make one up.
 */

/** Undefined unless this cluster has committed a forced quorum. */
export function ownNotice({ control, secrets }: PairingDeps): ExpulsionNotice | undefined {
  const state = control.state();
  const { expelled: bricks } = control.members();
  // Without the feature, some bricks may send no notice, and would be refused.
  if (bricks === undefined || !hasFeature(state, "siteFencing")) return undefined;
  if (!bricks.every((brick) => isRemoved(state, brick))) return undefined;
  return { bricks, proof: proofOf(secretInForce(secrets, state), bricks).toString("hex") };
}

/** Commits the notice if it is news. False if the cluster has no quorum for that. */
export async function keepNotice(
  { control }: PairingDeps,
  id: string,
  expelled: ExpulsionNotice | undefined,
): Promise<boolean> {
  const isNews = () => {
    const state = control.state();
    if (!hasFeature(state, "siteFencing") || !(id in state.sites)) return false;
    const [known, named] = [state.sites[id]!.expelled?.bricks, expelled?.bricks];
    return hasExpelledAll(named, known) && !hasExpelledAll(known, named);
  };
  if (expelled === undefined || !isNews()) return true;
  await control.submit({ type: "fenceSiteBricks", id, expelled });
  await control.refresh();
  return !isNews();
}

/** The notice by which a side of the site that has sent `named` is refused, if it is. */
export function refusingNotice(
  { control }: PairingDeps,
  id: string,
  named: ExpulsionNotice | undefined,
): ExpulsionNotice | undefined {
  const known = control.state().sites[id]?.expelled;
  return hasExpelledAll(named?.bricks, known?.bricks) ? undefined : known;
}

/** Stops this brick if the notice is genuine and names it, unless its side was forced too. */
export function obeyNotice({ control, secrets }: PairingDeps, notice: ExpulsionNotice): void {
  const { secret, nextSecret } = secrets.held;
  const isSignedWith = (key: Buffer | null) =>
    key !== null && timingSafeEqual(proofOf(key, notice.bricks), Buffer.from(notice.proof, "hex"));
  if (![secret, nextSecret].some(isSignedWith)) return;
  if (hasExpelledAll(notice.bricks, control.members().expelled)) control.expel(notice.bricks);
}

export function proofOf(clusterSecret: Buffer, bricks: readonly number[]): Buffer {
  return createHmac("sha256", clusterSecret).update(`endisk expelled 1 ${bricks}`).digest();
}
