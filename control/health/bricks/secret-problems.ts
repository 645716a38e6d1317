import { type ClusterState, isRemoved } from "../../../brick/cluster/cluster-state.ts";
import { secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { printable } from "../../../brick/printable.ts";
import { credentialsToReseal, rotationObstacle } from "../../state/bricks/secret-commands.ts";
import { bricksText, counted } from "../../state/counted-text.ts";
import { type Finding, type HealthInput, notedAt } from "../health-input.ts";

/** Reports an unfinished rotation, bricks that it left out, and secrets that are exposed. */
export function secretProblems(facts: HealthInput): Finding[] {
  const { leftOut, exposedBy, rotation, rotatedMs } = secretOf(facts.state);
  const progress = rotationProgress(facts.state);
  const findings = leftOut.map(
    (number): Finding => ({
      code: "secret_missing",
      concerns: { bricks: [number] },
      subject: `brick ${number}`,
      what: `brick ${number} was left out when the cluster's secret was rotated`,
      sinceMs: rotatedMs,
      doing: "the other bricks refuse it",
      advice: `if its disk is in safe hands, copy cluster.secret from the folder of a running brick into its folder, and start it; otherwise \`endisk brick remove ${number} --lost\``,
    }),
  );
  if (progress !== null) {
    findings.push({
      code: "rotation_unfinished",
      concerns: {},
      subject: "cluster",
      what: "the rotation of the cluster's secret is unfinished, so the old one may still work",
      sinceMs: notedAt(facts, "rotation_begun", "cluster"),
      doing: progress,
      advice:
        "it takes seconds while all bricks are up; if it lasts, start those that are down, or look in the bricks' logs for a file that cannot be written",
    });
  }
  if (exposedBy.length > 0 && rotation === null) {
    findings.push({
      code: "secret_exposed",
      concerns: {},
      subject: "cluster",
      what: `the cluster's secret is still on the machine of lost ${bricksText(exposedBy)}`,
      sinceMs: notedAt(facts, "brick_removed", `brick ${exposedBy[0]}`),
      doing: "anybody who can read its keys there can administer the cluster and read its volumes",
      advice: "`endisk secret rotate`, unless that machine stays in safe hands",
    });
  }
  return [...findings, ...keysWithData(facts), ...(progress === null ? unseenKey(facts) : [])];
}

/** A brick that does not answer may be the one that has shown the key. */
function unseenKey({ state, stats }: HealthInput): Finding[] {
  const isNeeded = Object.values(state.volumes).some(({ keyDomain }) => keyDomain !== undefined);
  const isUnseen = Object.values(state.bricks).every(
    ({ number }) => isRemoved(state, number) || stats.get(number)?.isRecoveryKeyUnseen,
  );
  if (!isNeeded || !isUnseen || secretOf(state).isKeyShown) return [];
  return [
    {
      code: "recovery_key_unseen",
      concerns: {},
      subject: "cluster",
      what: "no brick has shown the cluster's current recovery key to anybody",
      sinceMs: 0,
      doing: "without it, encrypted volumes are lost if the systems of all machines are",
      advice:
        "`endisk secret recovery-key`, or the dashboard's page Bricks; keep the key outside the cluster",
    },
  ];
}

function keysWithData({ stats }: HealthInput): Finding[] {
  return [...stats].flatMap(([number, { keysFault }]): Finding[] => {
    if (keysFault === undefined) return [];
    return [
      {
        code: "keys_with_data",
        concerns: { bricks: [number] },
        subject: `brick ${number}`,
        what: `brick ${number} cannot move its keys off its data disk: ${printable(keysFault)}`,
        sinceMs: 0,
        doing: "anybody who has that disk can administer the cluster and read its volumes",
        advice:
          "give the brick a lasting folder on another disk: mount /var/lib/endisk in a container, or set ENDISK_KEYS",
      },
    ];
  });
}

/** Says which step a rotation is at, and what it waits for. Null if none is under way. */
export function rotationProgress(state: ClusterState): string | null {
  const { rotation, unconfirmed, previous } = secretOf(state);
  if (rotation !== null) {
    const obstacle = rotationObstacle(state, rotation.without);
    const waits = obstacle === null ? "" : `; it waits: ${obstacle}`;
    return `step 1 of 3: handing the new secret to the bricks${waits}`;
  }
  if (unconfirmed.length > 0) {
    return `step 2 of 3: waiting for ${bricksText(unconfirmed)} to drop the old secret`;
  }
  if (previous === null) return null;
  const left = counted(credentialsToReseal(state).length, "CHAP secret");
  return `step 3 of 3: sealing stored secrets anew, with ${left} left`;
}
