/** The tools of `npm run dev -- NAME`. Each gets the arguments that follow its name. */

interface Tool {
  readonly summary: string;
  /** The program, from the repository's root, and its first arguments. */
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

function tool(summary: string, command: string, node = "tools/bin/node"): Tool {
  return { summary, command: [node, ...command.split(" ")] };
}

const simNode = "test/sim/node";

export const tools: Readonly<Record<string, Tool>> = {
  "lint-unused": tool("finds unused files and exports", "node_modules/knip/bin/knip.js"),
  "lint-promises": tool(
    "finds promises that nobody awaits",
    "node_modules/oxlint/bin/oxlint --type-aware brick control iscsi tools",
  ),
  mutants: tool("checks that the tests catch deliberate bugs", "test/mutants/main.ts"),
  fuzz: {
    ...tool("sends mutated PDUs to the iSCSI target", "--expose-gc test/fuzz/main.ts"),
    env: { MALLOC_ARENA_MAX: "1" },
  },
  "gc-race": tool("races garbage collection against writes", "test/sim/upkeep/gc-race-main.ts"),
  "crash-verbs": tool(
    "cuts the power at each step of an operator's commands",
    "test/sim/verbs/main.ts",
    simNode,
  ),
  "crash-states": tool("opens every state that a power cut can leave", "test/crash-states/main.ts"),
  "bit-rot": tool("damages a disk, and checks the repair", "test/crash-states/bit-rot-main.ts"),
  failures: tool("kills, freezes, fills and replaces real bricks", "test/failures/main.ts"),
  endurance: tool("runs PostgreSQL on failing bricks; needs root", "test/endurance/main.ts"),
  "kubernetes-lab": tool("keeps the tests' Kubernetes running", "test/kubernetes/lab-main.ts"),
  scaling: tool(
    "simulates the throughput of more and more bricks",
    "--initial-old-space-size=2048 test/sim/scaling/main.ts",
    simNode,
  ),
  peerstripe: tool("repeats the PeerStripe paper's experiments", "test/bench/peerstripe/main.ts"),
  film: tool("streams a film while bricks die", "test/bench/film/main.ts"),
  golden: tool("writes the golden files of the next release", "test/formats/golden-main.ts"),
  pictures: tool("takes the pictures of the dashboard", "test/dashboard/pictures.ts"),
};
