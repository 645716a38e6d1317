import { broken, isDisturbed, type Round } from "./rounds.ts";
import { CannotRun, type Scenario } from "./scenarios.ts";
import { Stage } from "./stage-io.ts";

export interface RunOptions {
  rounds: number;
  seed: number;
  /** Called with each error that the I/O workload sees. */
  log(line: string): void;
  /** Called with each progress message. */
  say(line: string): void;
}

export interface Ran {
  rounds: readonly Round[];
  /** Descriptions of the violated guarantees. Empty if all held. */
  broken: readonly string[];
}

const attemptsMax = 20;

let stop: (() => Promise<void>) | null = null;

/** Ends the running scenario and removes its files and interfaces. */
export async function stopRunning(): Promise<void> {
  await stop?.();
}

/** Runs all rounds of a scenario on one cluster. */
export async function runScenario(scenario: Scenario, options: RunOptions): Promise<Ran> {
  const rounds: Round[] = [];
  const found: string[] = [];
  try {
    await runRounds(scenario, options, rounds);
  } catch (error) {
    const { message, stack } = error as Error;
    found.push(error instanceof CannotRun ? message : (stack ?? message));
  }
  for (const [at, round] of rounds.entries()) {
    for (const what of broken(scenario.promised, round)) found.push(`round ${at + 1}: ${what}`);
  }
  return { rounds, broken: found };
}

async function runRounds(scenario: Scenario, options: RunOptions, rounds: Round[]): Promise<void> {
  const setting = await scenario.begin();
  const stage = new Stage(setting.options, options.seed, options.log);
  const end = async () => {
    stop = null;
    await stage.close(setting.end);
  };
  stop = end;
  try {
    await setting.prepare?.(stage);
    await stage.cluster.startSeparately();
    for (let number = 0; number < options.rounds; number += 1) {
      const play = () => setting.round(stage, number);
      // Only a measured pause is spoilt by a stall of this process.
      const isTimed = scenario.promised.pauseMsMax !== null;
      const round = await (isTimed ? undisturbed(play, options) : play());
      rounds.push(round);
      options.say(`  round ${number + 1}: ${roundText(round)}`);
    }
  } finally {
    await end();
  }
}

/** Runs one measurement, and repeats it if this process stalled meanwhile. */
async function undisturbed(round: () => Promise<Round>, { say }: RunOptions): Promise<Round> {
  for (let attempt = 1; ; attempt += 1) {
    const ran = await round();
    if (!isDisturbed(ran)) return ran;
    say(`  this process stood still for ${Math.round(ran.stalledMs)} ms: the round is repeated`);
    if (attempt === attemptsMax) throw new Error(`disturbed ${attemptsMax} times`);
  }
}

function roundText(round: Round): string {
  const { eventPauseMs, returnPauseMs, rejoinMs, wholeMs, refusals, disconnects } = round;
  const ms = (value: number | null) => (value === null ? "-" : `${Math.round(value)} ms`);
  const facts = [`pause ${ms(eventPauseMs)}, ${ms(returnPauseMs)} at the return`];
  if (round.victim !== undefined) facts.unshift(round.victim);
  if (round.slowMs !== null) facts.push(`slow for ${ms(round.slowMs)}`);
  facts.push(`serves after ${ms(rejoinMs)}`);
  facts.push(`whole after ${ms(wholeMs)}`, `${disconnects} connections broke`);
  for (const [name, count] of Object.entries(refusals)) facts.push(`${count} times ${name}`);
  return facts.join(", ");
}
