import { posix } from "node:path";
import { z } from "zod";
import { recoveryFileText } from "../../../brick/backup/recovery-file.ts";
import type { RepositoryAccess } from "../../../brick/backup/store/repository-access.ts";
import { placeKey } from "../../../brick/backup/worker/store-troubles.ts";
import { keptVolume } from "../../../brick/cluster/cluster-state.ts";
import {
  type RepositoryRecord,
  repositoryById,
  repositoryNamed,
  workKeyOf,
} from "../../../brick/cluster/records/backups.ts";
import { isSameSecret } from "../../../brick/same-secret.ts";
import { goneCommand } from "../../backup/missing-backups.ts";
import type { SealedRepository } from "../../backup/repository-keys.ts";
import type { Work, WorkAnswer, WorkName } from "../../backup/work-messages.ts";
import { newRepositoryFault } from "../../state/backups/backup-commands.ts";
import {
  backupRate,
  repositoryAddress,
  repositoryName,
  storeCa,
  storeEndpoint,
  storeRegion,
} from "../../state/backups/backup-schema.ts";
import { clientId, recoveryKey } from "../../state/values.ts";
import type { Admin } from "../admin/admin.ts";
import { Refusal, refusalOf, unwrap } from "../admin/refusal.ts";
import type { Repository } from "../resources/backup-resources.ts";
import { about, brickNumber } from "../resources/fields.ts";

/** Adds backup repositories to the cluster, and runs the API's requests against them. */

/** A repository's key must be on this many bricks before it is used. */
const keyCopies = 2;
/** The limit is generous, because the access tokens for several backup servers take a few KiB. */
const credential = z.string().max(8192).default("");

export const newRepository = z.object({
  name: repositoryName,
  address: about(repositoryAddress, "a folder, s3://BUCKET/PREFIX, or servers:NAME"),
  endpoint: about(
    storeEndpoint.default(""),
    "S3 only; absent: Amazon's own; https://{bucket}.HOST for virtual-hosted buckets",
  ),
  ca: about(storeCa.optional(), "S3 only: certificates (PEM) to trust besides the system's"),
  region: about(storeRegion.default(""), "S3 only"),
  accessKeyId: about(credential, "S3 only"),
  secretAccessKey: about(
    credential,
    "with any session token on a second line; for backup servers: their access tokens, one per line",
  ),
  encrypt: about(z.boolean().default(true), "a repository that exists stays as it is"),
  key: about(recoveryKey.optional(), "the key in its recovery file, if it exists there already"),
  bytesPerSecondMax: about(backupRate.optional(), "a bandwidth limit for backups; 0: none"),
  brick: about(brickNumber.nullish(), "the only brick that can reach it; null: any"),
  id: about(clientId.optional(), "makes it safe to repeat the call"),
});
type NewRepository = z.output<typeof newRepository>;

/**
 * Nothing is written to the store before the cluster state has the repository and its key. So a
 * refused request leaves the store as it was, and a retry after a crash finishes the job.
 */
export async function createRepository(admin: Admin, request: NewRepository) {
  const { name, address, endpoint, region, id = admin.newId() } = request;
  const brick = request.brick ?? 0;
  const idle = foreignFields(request).find((field) => request[field]);
  if (idle !== undefined) {
    throw new Refusal("invalid", `${idle} means nothing for ${address}; leave it out`);
  }
  const state = await admin.fresh();
  const known = repositoryNamed(state, name);
  if (known !== undefined) return changeRepository(admin, known, request);
  if ((repositoryById(state, id) ?? keptVolume(state, id)) !== undefined) {
    throw new Refusal("exists", `id ${id} is that of another repository or volume: choose another`);
  }
  const fault = newRepositoryFault(state, { name, id, brick, address, endpoint });
  if (fault !== null) throw refusalOf(fault);
  refuseSameFolder(admin, { id, address, brick });
  // A second attempt would replace the key that the first one is about to commit.
  if (Object.values(state.pendingKeys).some(({ uuid }) => uuid === id)) {
    throw new Refusal(
      "unavailable",
      `repository ${name} is still being added; try again in a minute`,
    );
  }
  const key = await admin.node.keys.make(id, keyCopies);
  if (!key.ok) throw new Refusal("unavailable", `cannot add repository ${name}: ${key.reason}`);
  const draft = { id, address, endpoint, region, brick, keyDomain: key.domain };
  const asked = { ...draft, sealed: seal(admin, draft, request, request.encrypt) };
  // 1. Check the store, which only reads. 2. Commit. 3. Write to the store.
  const made = { ...draft, sealed: await work(admin, asked, { name: "examine" }) };
  const { isEncrypted } = accessTo(admin, name, made);
  const rest = { isEncrypted, isConfirmed: request.key !== undefined };
  const rateBytes = request.bytesPerSecondMax ?? 0;
  await admin.submit({ type: "createRepository", name, ...made, ...rest, rateBytes });
  try {
    return await withRecoveryFile(admin, name);
  } catch (error) {
    // A store that takes no writes can still be restored from.
    if (request.key !== undefined) return withRecoveryFile(admin, name, false);
    if (error instanceof Refusal && error.code !== "unavailable") {
      await admin.submit({ type: "forgetRepository", id });
    }
    throw error;
  }
}

/**
 * The cluster state compares addresses as text. But a folder has several spellings, and the one
 * that all bricks have is also that of each single brick.
 */
function refuseSameFolder(
  { state }: Admin,
  { id, address, brick }: Pick<RepositoryRecord, "id" | "address" | "brick">,
): void {
  const twin = Object.values(state.repositories).find(
    (other) =>
      other.id !== id &&
      other.address.startsWith("/") &&
      posix.join(other.address, "/") === posix.join(address, "/") &&
      (other.brick === brick || other.brick === 0 || brick === 0),
  );
  if (twin) throw new Refusal("exists", `${address} is repository ${twin.name} already`);
}

/** The fields that only other kinds of stores have. */
function foreignFields({ address }: NewRepository) {
  if (address.startsWith("s3://")) return [];
  const ofS3 = ["endpoint", "region", "ca", "accessKeyId"] as const;
  return address.startsWith("servers:") ? ofS3 : ([...ofS3, "secretAccessKey"] as const);
}

/** What a change does not name stays: the rate always, the CA and the brick with their store. */
function withKept(asked: NewRepository, known: RepositoryRecord, old: RepositoryAccess) {
  const isSameService = asked.address.startsWith("s3://") && asked.endpoint === known.endpoint;
  const {
    ca = isSameService ? (old.ca ?? "") : "",
    brick = placeKey(asked) === placeKey(known) ? known.brick : 0,
    bytesPerSecondMax = known.rateBytes,
  } = asked;
  return { ...asked, ca, brick: brick ?? 0, bytesPerSecondMax };
}

export function existingRepository(admin: Admin, asked: NewRepository) {
  const known = repositoryNamed(admin.state, asked.name);
  if (known === undefined) return undefined;
  const old = accessTo(admin, known.name, known);
  return {
    fields: comparedFields(known, old, withKept(asked, known, old)),
    show: () => ({ repository: repositoryView(known), recoveryFile: "" }),
  };
}

/** Pairs of what the repository has, and of what the request asks for. */
function comparedFields(known: RepositoryRecord, old: RepositoryAccess, request: NewRepository) {
  const isSame = (has: string, given: string) => isSameSecret(Buffer.from(has), Buffer.from(given));
  return {
    address: [known.address, request.address],
    encrypt: [known.isEncrypted, request.encrypt],
    endpoint: [known.endpoint, request.endpoint],
    region: [known.region, request.region],
    ca: [old.ca ?? "", request.ca],
    brick: [known.brick, request.brick],
    bytesPerSecondMax: [known.rateBytes, request.bytesPerSecondMax],
    accessKeyId: [old.accessKeyId, request.accessKeyId],
    secretAccessKey: [true, isSame(old.secretAccessKey, request.secretAccessKey)],
    key: [true, isSame(old.identity, request.key ?? old.identity)],
  } as const;
}

/** Only the recovery key allows a repository's credentials or address to be replaced. */
async function changeRepository(admin: Admin, known: RepositoryRecord, asked: NewRepository) {
  const { name, id, isEncrypted } = known;
  const old = accessTo(admin, name, known);
  const request = withKept(asked, known, old);
  // A retry means that the reply with the recovery file was lost, so return the file again, unless
  // the operator has already confirmed its key.
  const isRepeated =
    request.key === undefined &&
    !known.isConfirmed &&
    Object.values(comparedFields(known, old, request)).every(([has, given]) => has === given);
  if (isRepeated) return withRecoveryFile(admin, name);
  if (request.encrypt && !isEncrypted) {
    const message = `there is a repository ${name} already, and it is not encrypted; choose another name and address, or say --no-encrypt to change its credentials`;
    throw new Refusal("exists", message);
  }
  if (!isSameSecret(Buffer.from(request.key ?? ""), Buffer.from(old.identity))) {
    const message = `there is a repository ${name} already; to change its credentials or address, give its recovery file`;
    throw new Refusal("exists", message);
  }
  const { endpoint, region, brick, bytesPerSecondMax: rateBytes } = request;
  const sealed = seal(admin, known, request, isEncrypted);
  const reach = { address: request.address, endpoint, region, brick, sealed };
  const changed = { ...known, ...reach };
  const isMove = workKeyOf(changed) !== workKeyOf(known);
  if (isMove) refuseSameFolder(admin, changed);
  await work(admin, changed, { name: "examine" });
  const { found, notes = [] } = isMove ? await compareCopy(admin, changed) : {};
  await admin.submit({ type: "changeRepository", id, ...reach, rateBytes, found });
  // If a crash comes before these, status warns already, and the next verification does the rest.
  for (const note of notes) await admin.change(note);
  // The change is made, so the caller needs the new recovery file even if the store now fails.
  return withRecoveryFile(admin, name).catch(() => withRecoveryFile(admin, name, false));
}

/**
 * Finds what a repository's new place lacks. That is no refusal: the old place may be lost. A copy
 * has END's record of each lock but not the store's own, so this locks those backups again.
 */
async function compareCopy(admin: Admin, copy: RepositoryRecord) {
  const { state } = admin;
  const listed = await work(admin, copy, { name: "list" });
  const present = new Set(listed.map(({ snapshot, uuid }) => snapshot + uuid));
  const notes = state.backedUp
    .filter(
      ({ repository, snapshot, uuid }) => repository === copy.id && !present.has(snapshot + uuid),
    )
    .map((known) => goneCommand(state, known, listed));
  let lockedCount = 0;
  for (const { backup, lockedUntilMs: untilMs } of listed) {
    if (untilMs <= admin.wallMs()) continue;
    const reply = await admin.node.backups.work.ask(copy, { name: "lock", backup, untilMs });
    if (!reply.ok || !reply.value) lockedCount += 1;
  }
  return { found: { goneCount: notes.length, lockedCount }, notes };
}

/** Writes the repository's first files unless it has them, and returns its recovery file. */
async function withRecoveryFile(admin: Admin, name: string, isWritable = true) {
  const found = await freshRepository(admin, name);
  const scriptHash = isWritable ? await work(admin, found, { name: "initialize" }) : "";
  const recoveryFile = recoveryFileText(name, accessTo(admin, name, found), scriptHash);
  return { repository: repositoryView(found), recoveryFile };
}

/** The recovery file can be fetched until its key is confirmed, since it may not be saved yet. */
export async function unconfirmedRecoveryFile(admin: Admin, name: string) {
  const found = await freshRepository(admin, name);
  if (found.isConfirmed) {
    const message = `the key of repository ${name} is confirmed, so its recovery file is not shown again`;
    throw new Refusal("conflict", message);
  }
  // This fails while the folder is not mounted. A new repository there would hide the fault.
  await work(admin, found, { name: "list" });
  return withRecoveryFile(admin, name);
}

export async function confirmRepository(admin: Admin, name: string, key: string) {
  const found = await freshRepository(admin, name);
  const { identity } = accessTo(admin, name, found);
  if (!isSameSecret(Buffer.from(key), Buffer.from(identity))) {
    throw new Refusal("refused", `that is not the recovery key of repository ${name}`);
  }
  await admin.submit({ type: "confirmRepository", id: found.id });
  return repositoryView(await freshRepository(admin, name));
}

export async function freshRepository(admin: Admin, name: string): Promise<RepositoryRecord> {
  const repository = repositoryNamed(await admin.fresh(), name);
  if (repository === undefined) throw new Refusal("not_found", `there is no repository ${name}`);
  return repository;
}

export function repositoryView(repository: RepositoryRecord): Repository {
  const { name, address, isEncrypted, isConfirmed, rateBytes, brick } = repository;
  const limits = { bytesPerSecondMax: rateBytes || undefined, brick: brick || undefined };
  return { name, address, encrypted: isEncrypted, confirmed: isConfirmed, ...limits };
}

/** Has the brick that serves the repository carry out a request, and waits for the result. */
export async function work<Name extends WorkName>(
  { node }: Admin,
  repository: SealedRepository,
  request: Extract<Work, { name: Name }>,
): Promise<WorkAnswer<Name>> {
  return unwrap(await node.backups.work.ask(repository, request));
}

function seal(
  { node }: Admin,
  owner: Omit<SealedRepository, "sealed">,
  request: NewRepository,
  isEncrypted: boolean,
) {
  const sealed = node.backups.keys.seal(owner, {
    ...request,
    ca: request.ca ?? "",
    identity: request.key ?? "",
    isEncrypted,
  });
  return sealed ?? lacksKey(request.name);
}

function accessTo({ node }: Admin, name: string, repository: SealedRepository): RepositoryAccess {
  return node.backups.keys.accessTo(repository) ?? lacksKey(name);
}

function lacksKey(name: string): never {
  const message = `this brick does not have the key of repository ${name} yet; try again shortly`;
  throw new Refusal("unavailable", message);
}
