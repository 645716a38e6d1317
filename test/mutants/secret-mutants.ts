import { inFile, type Mutant } from "./mutant.ts";

/** Each mutant splits the cluster over its secret, lets an outsider in, or ends a lock early. */
export const secretMutants: readonly Mutant[] = [
  ...inFile("test/sim/verbs/rotation.test.ts", [
    {
      name: "a new secret comes into force before every brick has stored it",
      file: "control/node/secret-rotation.ts",
      text: "    if (lacking().length > 0) return;\n",
      instead: "",
      scenario: "a brick that joins during a rotation gets the new secret",
    },
    {
      name: "a starting brick drops its next secret by an old state",
      file: "control/node/secret-rotation.ts",
      text: " && control.isStateKnown()) {",
      instead: ") {",
      scenario:
        "a power cut of all bricks at each write of a secret's file leaves them a common secret",
    },
    {
      name: "the next secret's file is removed before the current one's is replaced",
      file: "brick/crypt/cluster-secrets.ts",
      text: '    await this.#write("secret", nextSecret);\n',
      instead:
        '    await this.#write("nextSecret", null);\n    await this.#write("secret", nextSecret);\n',
      scenario:
        "a power cut of all bricks at each write of a secret's file leaves them a common secret",
    },
    {
      name: "a brick takes part in the handover of an earlier draw",
      file: "control/node/secret-rotation.ts",
      text: " || secretOf(control.state()).rotation?.id !== id) return;",
      instead: ") return;",
      scenario:
        "a late handover of an earlier draw does not replace the secret that comes into force",
    },
    {
      name: "a brick confirms the new secret while it still accepts the old one",
      file: "control/node/secret-rotation.ts",
      text: " || secretIdOf(secrets.current) !== id || hasStray) return;",
      instead: ") return;",
      scenario: "a rotation is unfinished while a brick still accepts the old secret",
    },
    {
      name: "the previous secret is dropped while the TLS key or a host still needs it",
      file: "control/state/bricks/secret-commands.ts",
      text: "credentialsToReseal(state).length > 0 ||",
      instead: "",
      scenario:
        "sealed secrets open at every step of a rotation, and afterwards not with the old secret",
    },
  ]),
  ...inFile("tools/endisk/keys/locked-folder.slow.test.ts", [
    {
      name: "keys leave the data folder without a sealed copy",
      file: "tools/endisk/keys/locked-folder-io.ts",
      text: "    writeSealed(folder, keys);\n    if (!isLinked)",
      instead: "    if (!isLinked)",
      scenario: "a folder opens after a cut at any step, also on another machine",
    },
    {
      name: "a rotation leaves the sealed keys under the old recovery key",
      file: "tools/endisk/keys/locked-folder-io.ts",
      text: "      this.renewSealed();\n",
      instead: "",
      scenario: "a rotation ends the old recovery key, and leaves the original of a copy alone",
    },
  ]),
  ...inFile("control/state/bricks/secret-commands.test.ts", [
    {
      name: "login links outlive a rotation",
      file: "control/state/hosts/credential-commands.ts",
      text: "tokens, links: {} }",
      instead: "tokens }",
      scenario: "login links end with the old secret, and its API tokens do on request",
    },
    {
      name: "a repeated rotation calls off the revocation of tokens",
      file: "control/state/bricks/secret-commands.ts",
      text: "command.revokeTokens || rotation?.revokesTokens",
      instead: "command.revokeTokens || undefined",
      scenario: "login links end with the old secret, and its API tokens do on request",
    },
    {
      name: "a secret that a removed brick knows comes into force",
      file: "control/state/bricks/secret-commands.ts",
      text: " || !isDrawCurrent(state)) {",
      instead: ") {",
      scenario:
        "only the newest draw can come into force, and only for the bricks it was drawn for",
    },
    {
      name: "a rotation shuts out the quorum",
      file: "control/state/bricks/secret-commands.ts",
      text: "2 * kept.length > voters.length",
      instead: "kept.length > 0",
      scenario: "a rotation leaves out neither a running brick nor the quorum",
    },
    {
      name: "sealing anew overwrites a newer CHAP secret",
      file: "control/state/bricks/secret-commands.ts",
      text: "    if (!isSealedBefore(state, known?.secret.sealed)) continue;\n",
      instead: "",
      scenario: "sealing anew does not bring back a CHAP secret that was replaced meanwhile",
    },
  ]),
  ...inFile("brick/rpc/encryption.slow.test.ts", [
    {
      name: "a connection outlives the secret that it has proved",
      file: "brick/rpc/network-io.ts",
      text: 'connection?.close({ code: "closed", detail: "the cluster secret has changed" });',
      instead: "",
      scenario:
        "a connection ends with the secret that it has proved, and returns with the new one",
    },
  ]),
  ...inFile("control/api/api.test.ts", [
    {
      name: "the hash of a join token in the cluster state is enough to join",
      file: "control/api/api-server-io.ts",
      text: "const expected = joinProof(key,",
      instead: 'const expected = joinProof(Buffer.from(hash.value, "hex"),',
      scenario:
        "a listener who has seen the cluster state cannot join with what it says of a token",
    },
  ]),
  ...inFile("test/sim/bricks/cluster-time.test.ts", [
    {
      name: "a lock is counted from a leader's wrong date",
      file: "control/api/snapshots/snapshot-routes.ts",
      text: "      await requireAgreedDate(admin);\n",
      instead: "",
      scenario: "no lock begins while the leader's date is wrong, but another brick's date may be",
    },
    {
      name: "a snapshot's age goes by one brick's date",
      file: "control/api/snapshots/snapshot-routes.ts",
      text: "agreedWallMs(0)",
      instead: "agreedWallMs()",
      scenario: "a snapshot's age does not go by the wrong date of the brick that is asked",
    },
    {
      name: "the cluster's time follows the leader's clock alone",
      file: "control/membership/cluster-clock.ts",
      text: "Math.min(ownMs, this.#confirmedMs + unconfirmedMsMax)",
      instead: "ownMs",
      scenario: "a leader whose clock jumps ahead does not end a snapshot lock",
    },
  ]),
  ...inFile("tools/endisk/keys/locked-folder.slow.test.ts", [
    {
      name: "a new brick stores its secret on its data disk",
      file: "tools/endisk/keys/locked-folder-io.ts",
      text: 'if (hasFeature({ level }, "keysApart")) {',
      instead: "if (false) {",
      scenario:
        "a new brick's keys never lie in its data folder, unless an older build may need them",
    },
    {
      name: "a removed brick keeps its keys",
      file: "tools/endisk/keys/locked-folder-io.ts",
      text: "if (this.#isDestroyed) return;",
      instead: "if (!this.#isDestroyed) return;",
      scenario: "nothing opens the folder of a removed brick, not even on its machine",
    },
  ]),
  ...inFile("tools/endisk/server/authority.test.ts", [
    {
      name: "every local user gets in at a loopback portal",
      file: "tools/endisk/server/authority.ts",
      text: "this.#parts.loopback && isOwner",
      instead: "this.#parts.loopback",
      scenario: "another local user is a stranger at a loopback portal, also with a secret",
    },
  ]),
];
