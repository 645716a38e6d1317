import assert from "node:assert/strict";
import { test } from "node:test";
import type { VolumeRecord } from "../../../brick/cluster/cluster-state.ts";
import { encodeKeyFile, keyFileName, shortDomainMax } from "../../../brick/crypt/key-file.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import type { StoppedFiles } from "../../../brick/rescue/stopped-disk.ts";
import { findCipher } from "./volume-key.ts";

test("a volume that only the map knows gets the newest key with its short domain", async () => {
  const [masterKey, owner] = [
    Buffer.alloc(32, 1),
    { clusterId: "", domain: 7 + 2 * shortDomainMax },
  ];
  const file = encodeKeyFile(
    masterKey,
    owner,
    new Prng(1).fill(Buffer.alloc(64)),
    Buffer.alloc(12),
  );
  const files = {
    list: async () => [7, owner.domain, owner.domain + 1].map(keyFileName),
    open: async () => ({ read: async () => file, close: async () => {} }),
  } as unknown as StoppedFiles;
  assert.ok((await findCipher({ keyDomain: 7 } as VolumeRecord, "", [files], [masterKey])).ok);
});
