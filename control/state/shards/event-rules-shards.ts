import {
  brickOf,
  type ClusterState,
  isReachable,
  type ShardRecord,
} from "../../../brick/cluster/cluster-state.ts";
import type { Command } from "../commands.ts";
import { bricksText, isAre } from "../counted-text.ts";
import type { EventKind } from "../event-kinds.ts";
import type { EventDraft, Severity } from "../events.ts";
import { isDamaged, liveMembers } from "./shard-commands.ts";

/** Events about the address map. Shards with the same change share one event. */
export function shardEvents(
  before: ClusterState,
  after: ClusterState,
  command: Command,
): EventDraft[] {
  const moved = hasReachabilityChanged(before, after);
  if (!moved && before.shards === after.shards) return [];
  const counts = new Counts();
  for (let at = 0; at < before.shards.length; at += 1) {
    const old = before.shards[at]!;
    const now = after.shards[at]!;
    if (old === now && !moved) continue;
    const wasLive = liveMembers(before, old).length > 0;
    const isLive = liveMembers(after, now).length > 0;
    if (wasLive && !isLive) counts.add(unavailable(after, now));
    else if (isLive && !wasLive && command.type !== "changeView") counts.add(available);
    if (old === now) continue;
    if (old.shortSinceMs === 0 && now.shortSinceMs > 0) counts.add(short);
    if (old.shortSinceMs > 0 && now.shortSinceMs === 0) counts.add(whole);
    if (old.primary !== now.primary) counts.add(led(before, old, now));
    counts.addDamage(old, now);
  }
  if (command.type === "changeView" && command.recovery)
    counts.add(recovered[command.fallsBack ?? "merged"]);
  return counts.events();
}

/**
 * Whether bricks became reachable or unreachable. Their other changes, such as used space, do not
 * affect shards.
 */
function hasReachabilityChanged(before: ClusterState, after: ClusterState): boolean {
  if (before.bricks === after.bricks) return false;
  return Object.values(after.bricks).some(
    (brick) => isReachable(brick) !== isReachable(brickOf(before, brick.number)),
  );
}

type ShardEvent = Omit<EventDraft, "gathered">;

class Counts {
  readonly #byText = new Map<string, { news: ShardEvent; count: number }>();

  add(news: ShardEvent): void {
    const key = `${news.kind} ${news.subject} ${news.text}`;
    const known = this.#byText.get(key);
    if (known === undefined) this.#byText.set(key, { news, count: 1 });
    else known.count += 1;
  }

  addDamage(old: ShardRecord, now: ShardRecord): void {
    for (const number of now.damaged) {
      if (!isDamaged(old, number)) {
        const text = `found damaged on brick ${number}; other replicas serve meanwhile`;
        this.add(onMap("replica_damaged", text, "warning", `brick ${number}`));
      }
    }
    for (const number of old.damaged) {
      if (isDamaged(now, number)) continue;
      const text = `of brick ${number} no longer damaged: a newer view has replaced them`;
      this.add(onMap("replica_healed", text, "info", `brick ${number}`));
    }
  }

  events(): EventDraft[] {
    return [...this.#byText.values()].map(({ news, count }) => ({
      ...news,
      gathered: { count, noun: "map shard" },
    }));
  }
}

const available = onMap("shards_available", "available again");
const whole = onMap("shards_healthy", "with enough complete replicas again");
const short = onMap("shards_degraded", "with fewer complete replicas up than wanted", "warning");
const recovered = {
  merged: onMap("shards_recovered", "recovered by merging the remaining replicas"),
  current: onMap("shards_recovered", "recovered from a replica that has missed no write"),
  outdated: onMap(
    "shards_recovered",
    "recovered from an older replica, without the writes that it has missed",
    "critical",
  ),
};

function unavailable(after: ClusterState, shard: ShardRecord): ShardEvent {
  const away = shard.members.filter((number) => !isReachable(brickOf(after, number)));
  const why = away.length === 0 ? "" : `, because ${bricksText(away)} ${isAre(away.length)} down`;
  return onMap("shards_unavailable", `unavailable${why}`, "critical");
}

function led(before: ClusterState, old: ShardRecord, now: ShardRecord): ShardEvent {
  const brick = brickOf(before, old.primary);
  let why = "";
  if (!isReachable(brick)) {
    const status = brick?.status === "draining" ? "down" : (brick?.status ?? "gone");
    why = `, because brick ${old.primary} is ${status}`;
  } else if (brick!.boot !== old.primaryBoot) {
    why = `, because brick ${old.primary} restarted`;
  } else if (brick!.status === "draining") {
    why = `, because brick ${old.primary} is being drained`;
  }
  return onMap("shards_led", `led by brick ${now.primary} now${why}`);
}

function onMap(
  kind: EventKind,
  text: string,
  severity: Severity = "info",
  subject = "address map",
): ShardEvent {
  return { severity, kind, subject, text };
}
