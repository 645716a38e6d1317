import { hash } from "node:crypto";
import { backupIdStart } from "../../brick/backup/backup-record.ts";
import { pageCounts } from "../../brick/backup/digest.ts";
import {
  decodeList,
  encodeList,
  freedFolder,
  listName,
  listOfPacks,
} from "../../brick/backup/removal-list.ts";
import { accessTokenText, parseServerGroup } from "../../brick/backup/store/access-token.ts";
import { newIdentity } from "../../brick/backup/store/repository-key.ts";
import { headHeader, headParameter } from "../../brick/backup/store/s3-store.ts";
import { SealedStore } from "../../brick/backup/store/sealed-store.ts";
import { ServerLink } from "../../brick/backup/store/server-link.ts";
import { ServerPlacement, usualCode } from "../../brick/backup/store/server-placement.ts";
import { agreeOnServers } from "../../brick/backup/store/servers-in-use.ts";
import { grainTagOf } from "../../brick/chunk/owner.ts";
import { shardOf } from "../../brick/cluster/cluster-state.ts";
import { Placement } from "../../brick/cluster/placement/placement.ts";
import { guestKey } from "../../brick/cluster/records/guests.ts";
import { scheduleKeys } from "../../brick/cluster/records/selectors.ts";
import { sealKey } from "../../brick/crypt/key-messages.ts";
import { sealWithNonce } from "../../brick/crypt/master-key.ts";
import { recoveryKeyOf, recoveryKeysIn, recoveryKeyText } from "../../brick/crypt/recovery-key.ts";
import { Handover } from "../../brick/crypt/secret-handover.ts";
import { targetNameOf } from "../../brick/logical-unit/target-name.ts";
import { faultCodes } from "../../brick/volume/forward/forward-messages.ts";
import {
  attachPath,
  attachTokenText,
  parseAttachToken,
} from "../../control/api/attach-protocol.ts";
import { devicePathOf, multipathConfigPath } from "../../control/api/hosts/multipath-config.ts";
import * as join from "../../control/api/join-token.ts";
import * as member from "../../control/api/member-key.ts";
import * as seals from "../../control/api/secret-seal.ts";
import { encodeAuditFile } from "../../control/audit/audit-format.ts";
import { messageOf } from "../../control/notify/message.ts";
import { proofOf } from "../../control/site/site-fence.ts";
import { parseSiteToken, siteTokenText, tokenPairing } from "../../control/site/site-token.ts";
import { claimIn, claimKeys, claimLabels } from "../../tools/csi/claims/claim-labels.ts";
import { classIn } from "../../tools/csi/claims/parameters.ts";
import * as csiNames from "../../tools/csi/controller/names.ts";
import { csiSnapshotOf } from "../../tools/csi/controller/snapshots.ts";
import { hashOf } from "../../tools/csi/request-hash.ts";
import { useOf } from "../../tools/csi/volume-use.ts";
import { configuredOptions } from "../../tools/endisk/command-line/configuration.ts";
import { markName } from "../../tools/endisk/data-folder/index-link-io.ts";
import { openKeys } from "../../tools/endisk/keys/sealed-keys.ts";
import { nodeArguments } from "../../tools/linux/attach/iscsi-sessions-io.ts";
import { unitOf } from "../../tools/linux/brick-units.ts";
import { noteOf } from "../../tools/proxmox/devices-io.ts";
import { hostNameOf } from "../../tools/proxmox/fencing.ts";
import * as proxmox from "../../tools/proxmox/names.ts";
import {
  backupReadReplies,
  handshake,
  mapFetchReplies,
  resyncReplies,
  siteCipher,
} from "./exchanges-io.ts";

/**
 * What two builds must compute alike: keys, tokens, names and places. A changed label or hash goes
 * unnoticed as long as both ends run the same build. Each row here calls the product with fixed
 * input, and values.jsonl keeps the result. Never change the input of a released row; add a row.
 */

const [secret, other, iv] = [Buffer.alloc(32, 7), Buffer.alloc(32, 8), Buffer.alloc(12, 9)];
const [id, uuid, tokenId] = ["1".repeat(32), "2".repeat(32), "3".repeat(16)];
const address = "10.0.0.1:3340";
const upTo = (count: number) => Array.from({ length: count }, (_, at) => at + 1);
/** Both ends of a form: what was written, and what its reader makes of it. */
const andRead = <Written>(written: Written, read: (it: Written) => unknown) => [
  written,
  read(written),
];

const capability = {
  accessMode: { mode: "SINGLE_NODE_MULTI_WRITER" },
  mount: { fsType: "xfs", mountFlags: ["noatime", "discard"] },
  block: null,
} as never;
const parameters = {
  ...{
    copies: "3",
    code: "4+2",
    compress: "true",
    encrypt: "true",
    iops: "500",
    bandwidth: "9MiB",
  },
  ...{ snapshots: "hourly", backups: "nightly", className: "fast", reclaimPolicy: "Retain" },
  "csi.storage.k8s.io/pvc/namespace": "shop",
  "csi.storage.k8s.io/pvc/name": "data",
};

/** The names and bytes of the objects that `act` puts into an empty store. */
async function objectsPutBy(act: (store: never) => Promise<void>) {
  const objects: Record<string, Buffer> = {};
  const put = async (name: string, parts: Buffer[]) => {
    objects[name] = Buffer.concat(parts);
  };
  await act({ put, get: async () => null } as never);
  return objects;
}

export const derivations: Record<string, () => unknown> = {
  "plain handshake": () => handshake({}),
  "encrypted handshake": () => handshake({ encrypt: true, nextSecret: other, isInquiry: true }),
  "cipher of a site port": siteCipher,
  "replies of a resync": resyncReplies,
  "replies to backupRead": backupReadReplies,
  "replies to mapFetch": mapFetchReplies,
  "key between bricks": () => sealKey(secret, { clusterId: id, domain: 2, to: 3 }, other, iv),
  "handover of a secret": () => new Handover(secret).seal(new Handover(other).publicKey, other),
  "keys of a data folder": () => {
    const keys = JSON.stringify({ secret: id + id, nextSecret: null, masterKey: id + uuid });
    const about = Buffer.from("endisk sealed keys 1");
    const box = sealWithNonce(recoveryKeyOf(secret), iv, about, Buffer.from(keys));
    const file = Buffer.from(JSON.stringify({ version: 1, sealed: [box.toString("hex")] }));
    return andRead(recoveryKeyText(secret), (text) => openKeys(file, recoveryKeysIn(text)));
  },
  "sealed secrets": () => ({
    grant: seals.sealSecret(secret, seals.grantOwner(uuid, "host"), other, iv),
    mutual: seals.sealSecret(secret, { initiator: null, prover: "target", user: "u" }, other, iv),
    receiver: seals.sealReceiverSecret(secret, id, "URL", iv),
    previous: seals.sealPrevious(secret, other, iv),
  }),
  "proof of the command line": () => ({
    key: member.memberKey(secret),
    proof: member.memberProof(secret, other),
    tls: [member.memberIdentity, member.memberCipher, member.exporterLabel, member.exporterBytes],
    headers: [member.proofHeader, member.byHeader],
  }),
  "join token": () => {
    const key = join.tokenSecret(secret, tokenId);
    return {
      text: andRead(join.joinTokenText(Buffer.from(tokenId, "hex"), key), join.parseJoinToken),
      hash: join.tokenHash(key),
      proof: join.joinProof(key, tokenId, other, "details"),
      sealed: join.sealGrant(key, other, iv, Buffer.from("grant")),
    };
  },
  "attach token": () => [attachPath, andRead(attachTokenText(secret, tokenId), parseAttachToken)],
  "site token": () => {
    const pairing = { id, secret: tokenPairing(secret, id).secret.toString("hex") };
    const token = { ...pairing, clusterId: uuid, addresses: [address], expiresMs: 5 };
    return andRead(siteTokenText(token), parseSiteToken);
  },
  "proof of an expulsion": () => proofOf(secret, [1, 3]),
  "access to a backup server": () => {
    const keys = { accessKeyId: "id", secretAccessKey: "key", fingerprint: id + uuid };
    const token = accessTokenText({ ...keys, name: "far", address, sizeBytes: 5 });
    return [headParameter, headHeader, andRead(`code 1+1\n${token}`, parseServerGroup)];
  },
  "placement on backup servers": () => {
    const servers = upTo(9).map(
      (at) => new ServerLink(`id${at}`, { name: "", sizeBytes: at }, {} as never, {} as never),
    );
    const placed = new ServerPlacement(servers, 8).serversOf("blocks/a");
    return [placed.map(({ number }) => number).join(), [3, 9, 40].map(usualCode)];
  },
  "placement on bricks": () => {
    const bricks = upTo(20).map((number) => ({ number, weight: number, domain: `${number % 7}` }));
    const [placement, key] = [new Placement(bricks), hash("sha256", "chunk", "buffer")];
    return [placement.order(key), placement.orderNear(key)].map(String);
  },
  "shards of grains": () =>
    [1023, 1024, 5000, 2 ** 33].map((grain) => shardOf({ shards: upTo(7) }, grain)).join(),
  "tag of a grain": () => grainTagOf({ branch: 5, grain: 9 }),
  "id of a backup": () => backupIdStart(id, uuid),
  "pages of a large backup": () => pageCounts(2 ** 40).join(),
  "large object of an unencrypted repository": () => {
    const deps = { identity: newIdentity(() => secret), isEncrypted: false, random: () => other };
    const bytes = Buffer.alloc(150_000, "object");
    return objectsPutBy((store) => new SealedStore(store, deps).put("blocks/a", [bytes]));
  },
  "list of backup servers": () =>
    objectsPutBy((store) => {
      const link = { number: 1, call: (act: (store: never) => unknown) => act(store) };
      return agreeOnServers([link as never], secret, 5);
    }),
  "removal list": () => ({
    names: [listName(5, iv), freedFolder],
    list: andRead(encodeList(listOfPacks(["blocks/a", "pages/b"])), decodeList),
  }),
  "faults of a forwarded command": () => faultCodes,
  "audit file": () => String(encodeAuditFile(5, "{}\n")),
  "fields of a webhook": () =>
    Object.keys(messageOf({ id, cluster: uuid, brick: 1, wallMs: 0 })).sort(),
  "endisk.conf": () => {
    const text = "# A comment\nmemory = 2GiB\nlog-level = info\n[/srv/a]\nmemory = 4GiB\n";
    return configuredOptions({ path: "endisk.conf", text }, "/srv/a");
  },
  "names on a brick's machine": () => [unitOf("/srv/disk-1"), markName(uuid, tokenId)],
  "names on a host": () => [
    nodeArguments({ target: targetNameOf("db"), wwn: id }),
    devicePathOf(id),
    multipathConfigPath,
  ],
  "names in Kubernetes": () => ({
    volumes: ["pvc-1", "Any name"].map((name) => csiNames.namingOf("shop", name)),
    snapshot: csiSnapshotOf({ snapshot: { id, members: [] }, volume: { uuid } } as never)
      .snapshotId,
    useHash: hashOf(useOf(capability, "INVALID_ARGUMENT")),
    labels: [csiNames.labelKeys, claimKeys, scheduleKeys],
  }),
  "labels of a claim": () => {
    const request = {
      parameters,
      volumeCapabilities: [capability],
      capacityRange: { requiredBytes: 5 },
    };
    return andRead(claimLabels(request as never, classIn(parameters)), claimIn);
  },
  "names in Proxmox": () => ({
    volumes: ["vm-100-disk-0", "vm-100-state-A"].map((disk) =>
      andRead({ ...proxmox.namingOf("fast", disk), project: "fast" }, proxmox.diskIn),
    ),
    snapshot: proxmox.snapshotNameOf("before"),
    link: proxmox.linkOf({ storage: "fast", disk: "vm-100-disk-0", snapshot: "before" }),
    grant: [hostNameOf("node"), noteOf({ secret: "secret" })],
    labels: [proxmox.labelKeys, guestKey],
  }),
};

/** One line of values.jsonl. */
export interface DerivedValue {
  readonly of: string;
  readonly value: unknown;
}

const shownBytesMax = 128;

/** The row's result as JSON. Bytes are hex digits, and of many bytes only the start and a hash. */
export async function derive(of: string): Promise<DerivedValue> {
  const text = JSON.stringify(await derivations[of]!(), (_key, value) => {
    if (value?.type !== "Buffer") return value;
    const bytes = Buffer.from(value.data);
    if (bytes.length <= shownBytesMax) return bytes.toString("hex");
    return `${bytes.toString("hex", 0, 16)}... SHA-256 ${hash("sha256", bytes)}`;
  });
  return { of, value: JSON.parse(text) };
}
