import type { Brick } from "../../../api/resources/cluster-resources.ts";
import { type Change, change } from "../cluster/api.ts";
import { usePage } from "../frame/page-context.ts";
import { Confirm } from "../parts/dialog.ts";
import { html } from "../parts/html.ts";
import { notice } from "../parts/notice.ts";
import { capital } from "../text/words.ts";

/** Actions on a brick. Each needs a confirmation. */
export type BrickVerb = "drain" | "keep" | "use" | "remove" | "lose";

interface Question {
  readonly title: string;
  readonly button: string;
  readonly text: string;
  readonly act: (number: number) => Change;
  readonly said: string;
  readonly isDanger: boolean;
}

const questions: Readonly<Record<BrickVerb, (name: string) => Question>> = {
  drain: (name) => ({
    title: `Drain ${name}?`,
    button: "Drain",
    text: "Its data moves to the other bricks, and it keeps serving until that is done. Then you can remove it.",
    act: (number) => change("POST /v1/bricks/{number}/drain", { number }),
    said: `${name} is draining`,
    isDanger: false,
  }),
  keep: (name) => ({
    title: `Stop draining ${name}?`,
    button: "Stop draining",
    text: "It takes new data again. Data that has moved stays where it is.",
    act: (number) => change("POST /v1/bricks/{number}/drain", { number, cancel: true }),
    said: `${name} is no longer draining`,
    isDanger: false,
  }),
  use: (name) => ({
    title: `Use ${name} now?`,
    button: "Use it",
    text: "It is a spare, which stays empty until a brick is rebuilt, or writes need a second copy. If it takes data now, it cannot become a spare again.",
    act: (number) => change("POST /v1/bricks/{number}/use", { number }),
    said: `${name} takes data now`,
    isDanger: false,
  }),
  remove: (name) => ({
    title: `Remove ${name}?`,
    button: "Remove",
    text: "It leaves the cluster, and its keys are destroyed. It can come back only as a new brick.",
    act: (number) => change("POST /v1/bricks/{number}/remove", { number }),
    said: `${name} is removed`,
    isDanger: true,
  }),
  lose: (name) => ({
    title: `Remove ${name} as lost?`,
    button: "Remove as lost",
    text: "Do this if its disk or machine is gone. END rebuilds its copies on the other bricks. If it only restarts, wait: then nothing has to be copied.",
    act: (number) => change("POST /v1/bricks/{number}/remove", { number, lost: true }),
    said: `${name} is removed; its copies are being rebuilt`,
    isDanger: true,
  }),
};

/** The smallest safe cluster. Fewer bricks have one Raft voter, a single point of failure. */
const bricksWanted = 3;

const lastingBricks = (bricks: readonly Brick[]) =>
  bricks.filter(({ status }) => status === "up" || status === "down").length;

interface BrickQuestionProps {
  readonly brick: Brick;
  readonly verb: BrickVerb;
  readonly onClose: () => void;
}

export function BrickQuestion({ brick, verb, onClose }: BrickQuestionProps) {
  const { live, say } = usePage();
  const name = `brick ${brick.number}`;
  const { title, button, text, act, said, isDanger } = questions[verb](name);
  const onDone = () => {
    say(capital(said));
    onClose();
  };
  return html`<${Confirm} title=${title} verb=${button} isDanger=${isDanger}
    ...${isDanger ? { mustType: name } : {}} act=${act(brick.number)} onDone=${onDone} onClose=${onClose}>
    <p>${text}</p>
    <input type="hidden" name="lost" data-label="Remove as lost" />
    ${
      verb === "drain" &&
      lastingBricks(Object.values(live.bricks)) <= bricksWanted &&
      notice(
        "warning",
        `Fewer than ${bricksWanted} bricks are left then, and the failure of one can stop all volumes. Add another brick first.`,
      )
    }
  <//>`;
}
