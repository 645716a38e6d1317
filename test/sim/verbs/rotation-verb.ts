import { isRotating, secretOf } from "../../../brick/cluster/records/secret-record.ts";
import { secretIdOf } from "../../../brick/crypt/cluster-secrets.ts";
import { openCertificateKey, openSecret, secretFor } from "../../../control/api/secret-seal.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import { firstSecret } from "../engine/secret-files.ts";
import type { Effect, Verb } from "./verb.ts";
import type { VerbScene } from "./verb-scene.ts";

const chapOf = (name: string) => ({
  user: "host",
  secret: `secret of ${name}`,
  mutual: { user: "target", secret: `secret for ${name}` },
});

/** Stores a certificate, credentials for discovery, and hosts with mutual CHAP. */
export async function addSealedSecrets(scene: VerbScene, hosts: number): Promise<void> {
  await scene.order((api) => api("POST /v1/certificate/make", {}));
  await scene.order((api) => api("POST /v1/discovery-chap", chapOf("discovery")));
  for (let host = 0; host < hosts; host += 1) {
    const name = `iqn.2026-11.example:host${host}`;
    await scene.order((api) => api("POST /v1/hosts", { name, chap: chapOf(name) }));
  }
}

/** Counts the sealed secrets of a brick's state that open rightly: for it, or with `secret`. */
export function countOpened({ control, secrets }: BrickNode, secret?: Buffer): number {
  const state = control.state();
  const keyFor = (sealed: string) => secret ?? secretFor(secrets, state, sealed);
  const all = [{ name: null, chap: state.discoveryChap }, ...Object.values(state.initiators)];
  const opened = all.flatMap(({ name, chap }) => {
    const given = chapOf(name ?? "discovery");
    const sides = [
      ["initiator", chap!, given],
      ["target", chap!.mutual!, given.mutual],
    ] as const;
    return sides.filter(([prover, { user, secret }, wanted]) => {
      const plain = openSecret(keyFor(secret.sealed), { initiator: name, prover, user }, secret);
      return String(plain) === wanted.secret;
    });
  });
  const certificate = state.certificate!;
  const key = openCertificateKey(keyFor(certificate.sealedKey), certificate);
  return opened.length + (key === null ? 0 : 1);
}

/** Checks the files and the sealed secrets of every running brick against the cluster state. */
export function rotationEffect({ cluster, state }: VerbScene): Effect {
  const record = secretOf(state);
  if (isRotating(record)) return { half: `it does not finish: ${JSON.stringify(record)}` };
  const sealedCount = 2 * (Object.keys(state.initiators).length + 1) + 1;
  for (const [brick, node] of cluster.nodes) {
    const { secret, nextSecret } = cluster.secretFiles.of(brick);
    const isRight = secretIdOf(secret) === (record.id || secretIdOf(firstSecret));
    if (!isRight || nextSecret !== null) return { half: `brick ${brick} has other secrets` };
    if (countOpened(node) < sealedCount) return { half: `brick ${brick} cannot open all secrets` };
    if (record.id !== "" && countOpened(node, firstSecret) > 0) {
      return { half: "the old secret opens the cluster state" };
    }
  }
  return record.id === "" ? "absent" : "whole";
}

export const rotationVerb: Verb = {
  name: "secret rotate",
  prepare: (scene) => addSealedSecrets(scene, 2),
  ask: (_scene, api) => api("POST /v1/secret/rotate"),
  effect: rotationEffect,
  isInFlight: ({ cluster }) =>
    [...cluster.nodes.values()].some(
      ({ control }) => !control.isStateKnown() || isRotating(secretOf(control.state())),
    ),
};
