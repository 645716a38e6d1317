import { randomBytes } from "node:crypto";
import { isAbsolute } from "node:path";
import { realClock } from "../../machine/host-io.ts";
import { type ArchiveStore, StoreError } from "./backup-store.ts";
import { FolderStore } from "./folder-store-io.ts";
import { type Invitation, parseRoomGroup } from "./access-token.ts";
import { PinnedAgent } from "./pinned-agent-io.ts";
import type { RepositoryAccess } from "./repository-access.ts";
import { RoomLink } from "./server-link.ts";
import { usualCode } from "./server-placement.ts";
import { RoomsStore } from "./servers-store.ts";
import { s3Place } from "./s3-address.ts";
import { S3Client } from "./s3-client-io.ts";
import { S3Store } from "./s3-store-io.ts";

const roomsScheme = "rooms:";
/** Other rooms stand in for one that fails. */
const roomAttemptsMax = 2;

/** Those that were used last. They keep connections, and know which rooms answer. */
const opened = new Map<string, ArchiveStore>();
const openedMax = 64;

/** Rejects an address that cannot be right; whether the store answers shows when it is used. */
export function openStore(access: RepositoryAccess): ArchiveStore {
  const key = JSON.stringify({ ...access, identity: "" });
  const store = opened.get(key) ?? openNew(access);
  opened.delete(key);
  opened.set(key, store);
  if (opened.size > openedMax) opened.delete(opened.keys().next().value!);
  return store;
}

function openNew(access: RepositoryAccess): ArchiveStore {
  const { address } = access;
  if (isAbsolute(address)) return new FolderStore(address);
  if (address.startsWith("s3://")) return new S3Store(new S3Client(s3Place(access), access));
  if (address.startsWith(roomsScheme)) return openRooms(access);
  const kinds = "an absolute path, s3://BUCKET/FOLDER or rooms:NAME";
  throw new StoreError("wrong", `${JSON.stringify(address)} is not ${kinds}`);
}

function openRooms({ address, secretAccessKey }: RepositoryAccess): ArchiveStore {
  const { rooms, code } = parseRoomGroup(secretAccessKey);
  return new RoomsStore({
    name: address.slice(roomsScheme.length),
    links: rooms.map(openRoom),
    code: code ?? usualCode(rooms.length),
    clock: realClock,
    random: randomBytes,
  });
}

function openRoom(invitation: Invitation): RoomLink {
  const { name, address, accessKeyId, fingerprint, sizeBytes } = invitation;
  const place = { origin: `https://${address}`, region: "room", bucket: name, prefix: "" };
  const agent = new PinnedAgent(fingerprint);
  const client = new S3Client(place, invitation, { agent, attemptsMax: roomAttemptsMax });
  const about = { name: `${name} at ${address}`, sizeBytes };
  return new RoomLink(accessKeyId, about, new S3Store(client), realClock);
}
