import { type BrickRecord, isReachable } from "../../../brick/cluster/cluster-state.ts";
import { mayHoldChunks } from "../../../brick/cluster/placement/placement.ts";
import { isRecovered } from "../../../control/health/bricks/stopping.ts";
import type { HealthInput } from "../../../control/health/health-input.ts";
import { removalRisk } from "../../../control/health/safety.ts";
import { deletePod, getNode, type Pod, readinessOf } from "../../kubernetes/objects-io.ts";
import type { BrickOptions, RunningBrick } from "../command-line/brick-options.ts";
import { readIdentity } from "../data-folder/brick-identity-io.ts";
import { listedPeers, lostKey, mendedList, peerKey } from "./brick-list.ts";
import { namesOf } from "./cluster-secret.ts";
import { planGuards } from "./guard-plan.ts";
import { applyGuardPlan, type Notify, readGuards } from "./guards-io.ts";
import { nodeOf, rebuildObstacle } from "./node-plan.ts";
import { changeData, getData, replaceData, type StoredData } from "./stored-data-io.ts";
import { areComplete, type BrickGroup, brickGroups, outdatedPods } from "./workloads-io.ts";

/**
 * Kubernetes drains, deletes and renumbers nodes without asking a person. So the Raft leader
 * compares Kubernetes with the cluster state in rounds, and does what an administrator would. A
 * round keeps nothing for the next, so a new leader just goes on.
 */

const publishEveryMs = 60_000;
/** Kubernetes forgets an event after an hour. */
const repeatNoticeMs = 10 * 60_000;

export class NodeKeeper {
  readonly #options: BrickOptions;
  readonly #release: string;
  readonly #brick: RunningBrick;
  readonly #notices = new Map<string, { text: string; untilMs: number }>();
  #publishAtMs = 0;

  constructor(options: BrickOptions, release: string, brick: RunningBrick) {
    this.#options = options;
    this.#release = release;
    this.#brick = brick;
  }

  /** Keeps this brick's address in the list. Without a quorum, it looks for the others there. */
  async publishAddress(): Promise<void> {
    if (this.#brick.hasLease() && performance.now() < this.#publishAtMs) return;
    const own = readIdentity(this.#options.dataFolder)!;
    const list = await this.#readList();
    const isListed =
      list.data[peerKey(own)] === own.listen ||
      (await changeData(list, { [peerKey(own)]: own.listen }));
    if (isListed) this.#publishAtMs = performance.now() + publishEveryMs;
    if (this.#brick.hasLease()) return;
    await this.#brick.findPeers(listedPeers(list).filter((address) => address !== own.listen));
  }

  /** One round of the leader. */
  async followNodes(): Promise<void> {
    if (this.#brick.leaderState() === null) return;
    const list = await this.#readList();
    const guards = await readGuards(this.#release);
    const groups = await brickGroups(this.#release);
    const facts = await this.#brick.health();
    if (this.#brick.leaderState() === null) return;

    const pods = new Map(groups.flatMap(({ pods }) => pods).map((pod) => [pod.spec.nodeName, pod]));
    const bricks = Object.values(facts.state.bricks).filter(
      (brick) => list.data[peerKey(brick)] === brick.peerAddress && brick.status !== "removed",
    );
    const names = new Set([...pods.keys(), ...bricks.filter(mayHoldChunks).map(nodeOf)]);
    const nodes = [...names].filter((node) => node !== "").sort();
    const update = nextUpdate(facts, groups);
    const plan = guards && planGuards(facts, { ...guards, nodes, isUpdating: !!update?.isServing });
    try {
      if (plan !== null) await applyGuardPlan(guards!, plan, this.#notify);
      const isHeld = update?.isServing && plan?.allowsUpdate === false;
      if (update && !isHeld) await deletePod(update.pod, "gracefully");
      await replaceData(list, mendedList(list, facts.state, new Date().toISOString()));
    } finally {
      // An admission policy that refuses one of those changes must not delay a rebuild.
      for (const brick of bricks) {
        const cause = await whyGone(facts, brick, pods.get(nodeOf(brick)));
        // The space that one rebuild takes must be known before the next begins.
        if (cause !== null && (await this.#retire(facts, brick, { cause, list }))) break;
      }
    }
  }

  /**
   * Declares the brick lost, which starts the rebuild, and removes it much later. Until then it can
   * return, as when a node is reinstalled and keeps its disks. Returns whether the state changed.
   */
  async #retire(
    facts: HealthInput,
    brick: BrickRecord,
    { cause, list }: { cause: string; list: StoredData },
  ): Promise<boolean> {
    const { number } = brick;
    const { submit } = this.#brick;
    if (brick.status === "failed") {
      const lostForMs = facts.wallMs - Date.parse(list.data[lostKey(brick)] ?? "");
      const isDue = lostForMs >= facts.permanentAfterMs && removalRisk(facts, number) === null;
      const removal = { type: "removeBrick", number, drained: true, force: false } as const;
      return isDue && !brick.moving && (await submit(removal)) === null;
    }
    // A brick that may have a last copy is only rebuilt: nobody has accepted the loss of its data.
    const type = removalRisk(facts, number) === null ? "brickFailed" : "beginRebuild";
    if (type === "beginRebuild" && brick.rebuildSinceMs !== undefined) return false;
    const obstacle = rebuildObstacle(facts, brick) ?? (await submit({ type, number }));
    const outcome = obstacle === null ? "begins" : `waits: ${obstacle}`;
    this.#notify(`brick ${number}`, `${cause}; the rebuild of brick ${number} ${outcome}`);
    return obstacle === null;
  }

  #readList(): Promise<StoredData> {
    return getData("ConfigMap", namesOf(this.#release).brickList);
  }

  readonly #notify: Notify = (subject, text) => {
    const nowMs = performance.now();
    for (const [key, { untilMs }] of this.#notices) if (untilMs < nowMs) this.#notices.delete(key);
    if (this.#notices.get(subject)?.text === text) return false;
    this.#notices.set(subject, { text, untilMs: nowMs + repeatNoticeMs });
    this.#options.log(text, "warn");
    return true;
  };
}

/** Why the brick will not return; null if it runs, or may. `pod` is the bricks' pod on its node. */
async function whyGone(facts: HealthInput, brick: BrickRecord, pod: Pod | undefined) {
  const node = nodeOf(brick);
  if (isReachable(brick) || node === "") return null;
  if (pod !== undefined && runningBricksIn(facts, pod) >= pod.spec.containers.length) {
    return `all folders of node ${node} have other bricks now`;
  }
  return (await getNode(node)) === null ? `node ${node} was deleted` : null;
}

function runningBricksIn({ state, stats }: HealthInput, { spec }: Pod): number {
  const there = Object.values(state.bricks).filter((brick) => nodeOf(brick) === spec.nodeName);
  return there.filter(({ number }) => stats.has(number)).length;
}

/**
 * Kubernetes would update all DaemonSets at once, and so stop one node of each group. So a release
 * with groups leaves updates to the leader, which deletes one outdated pod at a time.
 */
function nextUpdate(facts: HealthInput, groups: readonly BrickGroup[]) {
  const outdated = groups
    .filter(({ spec }) => spec.updateStrategy.type === "OnDelete")
    .flatMap(outdatedPods);
  const unready = groups.flatMap(({ pods }) => pods).filter((pod) => readinessOf(pod) !== "True");
  if (unready.length === 0 && areComplete(groups) && isRecovered(facts)) {
    return outdated[0] && { pod: outdated[0], isServing: true };
  }
  // The update may be what mends a pod whose bricks do not start.
  const broken = outdated.find((pod) => unready.includes(pod) && runningBricksIn(facts, pod) === 0);
  return broken && { pod: broken, isServing: false };
}
