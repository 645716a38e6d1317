import { randomBytes } from "node:crypto";
import { isAbsolute } from "node:path";
import { realClock } from "../../platform/linux/platform-io.ts";
import { type AccessToken, parseServerGroup } from "./access-token.ts";
import { type BackupStore, StoreError } from "./backup-store.ts";
import { FolderStore } from "./folder-store-io.ts";
import { PinnedAgent } from "./pinned-agent-io.ts";
import type { RepositoryAccess } from "./repository-access.ts";
import { keyFor } from "./repository-key.ts";
import { s3Place } from "./s3-address.ts";
import { S3Client } from "./s3-client-io.ts";
import { S3Store } from "./s3-store.ts";
import { ServerLink } from "./server-link.ts";
import { usualCode } from "./server-placement.ts";
import { ServersStore } from "./servers-store.ts";

const serversScheme = "servers:";
/** Few retries, because other backup servers can stand in for one that fails. */
const serverAttemptsMax = 2;

/** An LRU cache of open stores, which keep connections and know which servers are down. */
const opened = new Map<string, BackupStore>();
const openedMax = 64;

/** Throws if the address is malformed. It does not contact the store. */
export function openStore(access: RepositoryAccess): BackupStore {
  const key = JSON.stringify(access);
  const store = opened.get(key) ?? openNew(access);
  opened.delete(key);
  opened.set(key, store);
  if (opened.size > openedMax) opened.delete(opened.keys().next().value!);
  return store;
}

function openNew(access: RepositoryAccess): BackupStore {
  const { address } = access;
  if (isAbsolute(address)) return new FolderStore(address);
  if (address.startsWith("s3://"))
    return new S3Store(new S3Client(s3Place(access), access, access));
  if (address.startsWith(serversScheme)) return openServers(access);
  const kinds = "an absolute path, s3://BUCKET/FOLDER or servers:NAME";
  throw new StoreError("wrong", `${JSON.stringify(address)} is not ${kinds}`);
}

function openServers(access: RepositoryAccess): BackupStore {
  const { address, secretAccessKey, identity, clusterId } = access;
  const { servers, code } = parseServerGroup(secretAccessKey);
  return new ServersStore({
    name: address.slice(serversScheme.length),
    links: servers.map(openBackupServer),
    code: code ?? usualCode(servers.length),
    key: keyFor(identity, "fragments"),
    clock: realClock,
    clusterId,
    random: randomBytes,
  });
}

function openBackupServer(accessToken: AccessToken): ServerLink {
  const { name, address, accessKeyId, fingerprint, sizeBytes } = accessToken;
  const place = s3Place({
    address: `s3://${name}`,
    endpoint: `https://${address}`,
    region: "server",
  });
  const agent = new PinnedAgent(place.origin, fingerprint);
  const client = new S3Client(place, accessToken, { agent, attemptsMax: serverAttemptsMax });
  const about = { name: `${name} at ${address}`, sizeBytes };
  return new ServerLink(accessKeyId, about, new S3Store(client), realClock);
}
