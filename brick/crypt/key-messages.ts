import { z } from "zod";
import { json, message } from "../rpc/message.ts";
import type { BrickNumber } from "../sizes.ts";
import { keyDomainMax } from "./key-file.ts";
import { nonceBytes, openWithNonce, sealingKey, sealWithNonce, tagBytes } from "./master-key.ts";
import { dataKeyBytes, isDataKey } from "./xts.ts";

/**
 * Messages between bricks about keys. A key is sealed for the brick that it is sent to,
 * because the links are authenticated, but not always encrypted.
 */

const domain = z.int().min(1).max(keyDomainMax);
/** Hex digits of nonce[12], encrypted key[64] and tag[16]. */
const sealed = z.hex().length(2 * (nonceBytes + dataKeyBytes + tagBytes));

/** Stores a new data key at a brick. True once it is durable there. */
export const keyPutMessage = message({
  type: 40,
  level: 1,
  timeoutMs: 1000,
  request: json(z.object({ domain, sealed })),
  reply: json(z.boolean()),
});

/** Fetches a data key that this brick lacks. Null if the peer does not give it. */
export const keyGetMessage = message({
  type: 41,
  level: 1,
  timeoutMs: 1000,
  request: json(z.object({ domain })),
  reply: json(z.object({ sealed: sealed.nullable() })),
});

/** Asks a brick to destroy a retired data key. True if no copy is left there. */
export const keyGoneMessage = message({
  type: 42,
  level: 1,
  timeoutMs: 1000,
  request: json(z.object({ domain })),
  reply: json(z.boolean()),
});

/** Binds an encrypted key in a message to its cluster, its key number and the receiving brick. */
export interface KeyAddress {
  readonly clusterId: string;
  readonly domain: number;
  readonly to: BrickNumber;
}

export function sealKey(
  clusterSecret: Buffer,
  address: KeyAddress,
  key: Buffer,
  nonce: Buffer,
): string {
  const sealing = sealingKey(clusterSecret, "key wire");
  return sealWithNonce(sealing, nonce, addressBytes(address), key).toString("hex");
}

/** Decrypts the key in a message. Null if it is damaged, or is meant for another `address`. */
export function openKey(clusterSecret: Buffer, address: KeyAddress, text: string): Buffer | null {
  const bytes = Buffer.from(text, "hex");
  const key = openWithNonce(sealingKey(clusterSecret, "key wire"), addressBytes(address), bytes);
  return key !== null && isDataKey(key) ? key : null;
}

function addressBytes({ clusterId, domain, to }: KeyAddress): Buffer {
  return Buffer.from(JSON.stringify(["endisk key wire 1", clusterId, domain, to]));
}
