import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant lets an outsider in at the site port, or breaks a pairing. */
export const siteMutants: readonly Mutant[] = [
  ...inFile("test/sim/mirrors/greedy-site.test.ts", [
    {
      name: "site: queued records land in a volume that has left its mirror",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "withoutPendingSnapshots(fenced, uuid)",
      instead: "withoutPendingSnapshots(before, uuid)",
      scenario: "a site writes nothing to a volume after its mirror was deleted",
    },
    {
      name: "site: the command that creates a volume ignores the quota",
      file: "control/state/mirrors/mirror-commands.ts",
      text: "[{ id: member.id, sizeBytes: volume.sizeBytes }]",
      instead: "[]",
      scenario: "greetings at the same time do not get around the quota",
    },
  ]),
  ...inFile("test/sim/mirrors/pairing.test.ts", [
    {
      name: "site: a token that was revoked still pairs",
      file: "control/state/mirrors/site-commands.ts",
      text: " || (given.side === 1 && token === undefined)",
      instead: "",
      scenario: "a token that is revoked while its holder is connected does not pair",
    },
    {
      name: "site: a token outlives its use",
      file: "control/state/mirrors/site-commands.ts",
      text: "withSite({ ...state, siteTokens }, ",
      instead: "withSite(state, ",
      scenario: "two clusters pair by a token, and each reaches the other",
    },
    {
      name: "site: a connection that has proved a token counts as the site",
      file: "control/site/sites.ts",
      text: "pairingOf(this.#deps, id)?.secret.equals(secret) === true",
      instead: "pairingOf(this.#deps, id) !== null",
      scenario: "a handshake that began with a token is not taken for the site that has used it",
    },
    {
      name: "site: a removed site keeps its connections",
      file: "control/site/sites.ts",
      text: 'for (const { end } of connections) end("the site has been removed");',
      instead: "",
      scenario: "removing a site ends its connections, and it cannot connect again",
    },
    {
      name: "site: a rotation forgets the old secret before the sites are sealed anew",
      file: "control/state/bricks/secret-commands.ts",
      text: "Object.values(state.sites).some(({ sealed }) => isSealedBefore(state, sealed))",
      instead: "false",
      scenario: "a pairing survives two rotations of the cluster's secret, which end unused tokens",
    },
  ]),
  ...inFile("brick/site/site-network.slow.test.ts", [
    {
      name: "site: the port accepts one caller in each turn",
      file: "brick/platform/linux/tcp-server-io.ts",
      text: "const acceptsPerTurnMax = 16;",
      instead: "const acceptsPerTurnMax = 1;",
      scenario: "the port accepts several waiting callers in each turn of the event loop",
    },
    {
      name: "site: the port goes on without TLS",
      file: "brick/site/site-network-io.ts",
      text: "encrypt: true",
      instead: "encrypt: false",
      scenario: "the port uses TLS even if the caller does not ask for it",
    },
    {
      name: "site: a flood evicts the oldest caller, whoever that is",
      file: "brick/site/site-network-io.ts",
      text: "oldestOfBusiest(this.#strangers)!",
      instead: "[...this.#strangers][0]!",
      scenario: "a flood of callers evicts only itself, not a site that is in its handshake",
    },
  ]),
];
