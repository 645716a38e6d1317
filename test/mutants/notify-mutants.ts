import { inFile, type Mutant } from "./mutant.ts";

const watch = "control/notify/problem-watch.ts";
const oneMessage = "a lost brick causes one message and its return another, whichever brick leads";

/** Each mutant loses a notification, or gives a secret away. */
export const notifyMutants: readonly Mutant[] = [
  ...inFile("control/notify/problem-watch.test.ts", [
    {
      name: "notify: the problems of a silent brick count as resolved",
      file: watch,
      text: "silent.has(known.subject) || ",
      instead: "",
      scenario: "a brick's problem is not resolved while the brick gives no report",
    },
  ]),
  ...inFile("test/sim/api/notifications.test.ts", [
    {
      name: "notify: a rotation drops the secret that seals a URL",
      file: "control/state/bricks/secret-commands.ts",
      text: "    state.receivers?.some(({ sealed }) => isSealedBefore(state, sealed)) ||\n",
      instead: "",
      scenario: oneMessage,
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
