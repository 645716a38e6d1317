import { inFile, type Mutant } from "./mutant.ts";

const watch = "control/notify/problem-watch.ts";
const notifier = "control/notify/sending/notifier.ts";
const oneMessage = "a lost brick causes one message and its return another, whichever brick leads";

/** Each mutant loses a notification, repeats one, or gives a secret away. */
export const notifyMutants: readonly Mutant[] = [
  ...inFile("control/notify/problem-watch.test.ts", [
    {
      name: "notify: the problems of a silent brick count as resolved",
      file: watch,
      text: "silent.has(known.subject) || ",
      instead: "",
      scenario: "a brick's problem is not resolved while the brick gives no report",
    },
    {
      name: "notify: an end is sent before the problem that follows it",
      file: watch,
      text: "waiting.length === 0 && ",
      instead: "",
      scenario: "an end waits for the problem that follows it",
    },
  ]),
  ...inFile("test/sim/api/notifications.test.ts", [
    {
      name: "notify: the cluster state forgets what was announced",
      file: "control/state/receivers/receiver-commands.ts",
      text: "{ ...known, sentCount, announced }",
      instead: "{ ...known, sentCount }",
      scenario: oneMessage,
    },
    {
      name: "notify: a rotation drops the secret that seals a URL",
      file: "control/state/bricks/secret-commands.ts",
      text: "    state.receivers?.some(({ sealed }) => isSealedBefore(state, sealed)) ||\n",
      instead: "",
      scenario: oneMessage,
    },
    {
      name: "notify: every brick without a leader sends",
      file: notifier,
      text: "!stats?.unleasedMs",
      instead: "stats !== undefined",
      scenario: "of the bricks without a leader one reports that, also after a restart",
    },
  ]),
  ...inFile("control/notify/sending/deliver.slow.test.ts", [
    {
      name: "notify: mail falls back to a connection without TLS",
      file: "control/notify/sending/deliver-io.ts",
      text: 'requireTLS: tls === "starttls"',
      instead: "requireTLS: false",
      scenario: "no password goes to a server without STARTTLS, or with an unknown certificate",
    },
  ]),
];
