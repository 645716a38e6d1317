import { randomBytes } from "node:crypto";
import { z } from "zod";
import { nonceBytes, openWithNonce, sealWithNonce } from "../../../brick/crypt/master-key.ts";
import { recoveryKeyOf } from "../../../brick/crypt/recovery-key.ts";
import {
  parseVersioned,
  UnknownVersionError,
  withVersion,
} from "../../../brick/format-versions.ts";

/**
 * A brick's keys lie on its machine, which may be lost while the data disk survives. So the data
 * folder has a copy of them, sealed with the cluster's recovery key.
 */

export const sealedKeysFileName = "keys.sealed";

export interface BrickKeys {
  readonly secret: Buffer;
  readonly nextSecret: Buffer | null;
  /** Null until the brick has made one, which it never does with --master-key-file. */
  readonly masterKey: Buffer | null;
}

const about = Buffer.from("endisk sealed keys 1");
const key = z
  .hex()
  .length(64)
  .transform((digits) => Buffer.from(digits, "hex"));
const keysSchema = z.object({ secret: key, nextSecret: key.nullable(), masterKey: key.nullable() });
const fileSchema = z.object({ sealed: z.array(z.hex()) });

/** The text of the file. During a rotation, the recovery keys of both secrets open it. */
export function sealKeys({ secret, nextSecret, masterKey }: BrickKeys): string {
  const content = JSON.stringify({
    secret: secret.toString("hex"),
    nextSecret: nextSecret?.toString("hex") ?? null,
    masterKey: masterKey?.toString("hex") ?? null,
  });
  const sealed = (nextSecret === null ? [secret] : [secret, nextSecret]).map((held) =>
    sealWithNonce(recoveryKeyOf(held), randomBytes(nonceBytes), about, Buffer.from(content)),
  );
  const file = { sealed: sealed.map((box) => box.toString("hex")) };
  return `${JSON.stringify(withVersion(sealedKeysFileName, file))}\n`;
}

/**
 * Null if the file is damaged, or if none of the recovery keys opens it.
 * @throws UnknownVersionError
 */
export function openKeys(file: Buffer, recoveryKeys: readonly Buffer[]): BrickKeys | null {
  for (const box of boxesIn(file)) {
    for (const recoveryKey of recoveryKeys) {
      const content = openWithNonce(recoveryKey, about, box);
      if (content !== null) return keysSchema.parse(JSON.parse(String(content)));
    }
  }
  return null;
}

function boxesIn(file: Buffer): Buffer[] {
  try {
    const { sealed } = fileSchema.parse(parseVersioned(sealedKeysFileName, file));
    return sealed.map((box) => Buffer.from(box, "hex"));
  } catch (error) {
    if (error instanceof UnknownVersionError) throw error;
    return [];
  }
}
