import type { BrickNumber } from "../../../brick/sizes.ts";
import { type Effect, spareName, type Verb } from "./verb.ts";
import { settleMsMax, type Told, VerbScene } from "./verb-scene.ts";
import { verbOf } from "./verbs.ts";

/**
 * Cuts the power before each step of an operator's command. A step is a disk write or a message,
 * from the request until the cluster is idle. After the bricks restart, the command must have
 * completed or have had no effect, its reply must be true, repeating it must complete it, and no
 * acknowledged data may be lost.
 */

/** Outages: shorter than a lease, long enough for a failover, and long enough for a map rebuild. */
const outagesMs = [150, 2_800, 7_000] as const;
const startedMsMax = 60_000;

export const roles = ["leader", "gateway", "asked", "subject", "all"] as const;
export type Role = (typeof roles)[number];

/** The role of the brick that loses power, and how many steps it takes during the command. */
export interface Victim {
  readonly role: Role;
  readonly steps: number;
}

export interface Crash {
  readonly role: Role;
  /** The power is cut just before this step. Steps are numbered from 1. */
  readonly step: number;
}

/** Counts the steps of every brick, and cuts the power before one of them. */
export class Steps {
  readonly #scene: VerbScene;
  readonly #crash: Crash | null;
  readonly #taken = new Map<BrickNumber, number>();
  #sum = 0;
  #over = false;
  /** Describes the step that the power cut prevented. Null until then. */
  cut: string | null = null;

  constructor(scene: VerbScene, crash: Crash | null) {
    this.#scene = scene;
    this.#crash = crash;
    const { world } = scene.cluster;
    world.onChange = (brick, change) => void this.#meet(brick, change);
    world.network.filter = (from, to, { type }) =>
      from === to || this.#meet(from, `message ${type} to brick ${to}`);
  }

  /** The number of steps that the brick with this role has taken, or all bricks together. */
  of(role: Role): number {
    return role === "all" ? this.#sum : (this.#taken.get(this.#scene[role]) ?? 0);
  }

  end(): void {
    this.#over = true;
  }

  /** Counts a step; returns false if the power is cut before it. */
  #meet(brick: BrickNumber, what: string): boolean {
    if (this.#over) return true;
    this.#taken.set(brick, (this.#taken.get(brick) ?? 0) + 1);
    this.#sum += 1;
    const crash = this.#crash;
    if (crash === null) return true;
    const isVictim = crash.role === "all" || brick === this.#scene[crash.role];
    if (!isVictim || this.of(crash.role) !== crash.step) return true;
    this.#over = true;
    this.cut = `brick ${brick}: ${what}`;
    this.#cutPower(crash);
    return false;
  }

  #cutPower({ role, step }: Crash): void {
    const { cluster } = this.#scene;
    const bricks = role === "all" ? [...cluster.bricks] : [this.#scene[role]];
    cluster.crash(...bricks);
    cluster.world.after(outagesMs[step % outagesMs.length]!, () => {
      for (const brick of bricks) cluster.start(brick);
    });
  }
}

async function begin(verb: Verb, seed: number): Promise<VerbScene> {
  const scene = await VerbScene.begin(seed, verb.cluster);
  await verb.prepare?.(scene);
  await scene.calm();
  scene.load.begin(scene.gateway);
  return scene;
}

/** Waits until all bricks run and background work is complete. Returns a violation or null. */
async function rest(scene: VerbScene, verb: Verb): Promise<string | null> {
  const running = () => scene.cluster.bricks.every((brick) => scene.cluster.nodes.has(brick));
  await scene.cluster.until(running, startedMsMax);
  const { clock } = scene.cluster.world;
  const untilMs = clock.nowMs + settleMsMax;
  const isBusy = () => verb.isInFlight?.(scene) && clock.nowMs < untilMs;
  for (;;) {
    while (isBusy()) await scene.cluster.run(100);
    const found = await scene.settled();
    // A command that was cut off may commit only while the cluster settles.
    if (found !== null || !isBusy()) return found;
  }
}

/** Runs a command without a power cut and counts its steps. Throws if the command fails. */
export async function countSteps(name: string, seed: number): Promise<Victim[]> {
  const verb = verbOf(name);
  const scene = await begin(verb, seed);
  const steps = new Steps(scene, null);
  const told = await scene.ask((api) => verb.ask(scene, api));
  const found = (await rest(scene, verb)) ?? promised(verb, scene, told);
  const counted = roles.map((role) => ({ role, steps: steps.of(role) }));
  steps.end();
  if (found !== null || told?.ok !== true) {
    throw new Error(`${name}, without a crash: ${found}; told ${JSON.stringify(told)}`);
  }
  // A brick with several roles is listed under only one of them.
  const bricks = new Set<BrickNumber>();
  return counted.filter(({ role, steps }) => {
    const brick = role === "all" ? -1 : scene[role];
    const isNew = !bricks.has(brick);
    bricks.add(brick);
    return isNew && steps > 0;
  });
}

/** Runs a command with this power cut. Returns a violation or null. */
export async function crashAt(name: string, seed: number, crash: Crash): Promise<string | null> {
  const verb = verbOf(name);
  const scene = await begin(verb, seed);
  const steps = new Steps(scene, crash);
  try {
    const found = await cutAndCheck(scene, verb, steps);
    return found === null ? null : `${found}; the step was ${steps.cut}`;
  } catch (error) {
    const what = error instanceof Error ? (error.stack ?? error.message) : error;
    return `${what}; the step was ${steps.cut}`;
  }
}

async function cutAndCheck(scene: VerbScene, verb: Verb, steps: Steps): Promise<string | null> {
  let told: Told | undefined;
  scene
    .asking((api) => verb.ask(scene, api))
    .then((answer) => {
      told = answer;
    });
  await scene.cluster.until(() => told !== undefined && steps.cut !== null, 2 * settleMsMax);
  const first =
    (await rest(scene, verb)) ?? promised(verb, scene, told!) ?? (await checkData(scene, verb));
  if (first !== null) return first;
  const before = verb.effect(scene);
  const again = await scene.ask((api) => (verb.askAgain ?? verb.ask)(scene, api));
  const refused = before === "whole" ? verb.refusedWhenDone : undefined;
  if (again === null || (!again.ok && again.fault.code !== refused)) {
    return `it was ${effectText(before)}, and asked again it says ${JSON.stringify(again)}`;
  }
  const second = await rest(scene, verb);
  if (second !== null) return `asked again: ${second}`;
  const after = verb.effect(scene);
  if (after !== "whole") return `asked again it is ${effectText(after)}`;
  await scene.load.end();
  return (await checkData(scene, verb)) ?? (await scene.problems(verb.problemLeft));
}

/** Checks that the command's effect matches its reply. Returns a violation or null. */
function promised(verb: Verb, scene: VerbScene, told: Told): string | null {
  const effect = verb.effect(scene);
  if (typeof effect === "object") return `it is half done: ${effect.half}`;
  const text = `it is ${effect}, and its operator was told ${JSON.stringify(told)}`;
  if (told?.ok === true) return effect === "whole" ? null : text;
  const isSure = told !== null && told.fault.code !== "unavailable";
  return isSure && effect !== "absent" ? text : null;
}

function effectText(effect: Effect): string {
  return typeof effect === "object" ? `half done: ${effect.half}` : effect;
}

/** Reads through the operator's brick, which forwards to the gateway. */
function checkData(scene: VerbScene, verb: Verb): Promise<string | null> {
  const spare = verb.spareData?.(verb.effect(scene)) ?? "kept";
  return scene.load.check(scene.asked, (volume) => (volume === spareName ? spare : "kept"));
}

/** Lists the power cuts to test: one before every `stride`th step of each chosen brick. */
export function crashesOf(victims: readonly Victim[], stride: number, first = 1): Crash[] {
  return victims.flatMap(({ role, steps }) => {
    const crashes: Crash[] = [];
    for (let step = first; step <= steps; step += stride) crashes.push({ role, step });
    return crashes;
  });
}
