import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { decodeBackup } from "../../brick/backup/backup-record.ts";
import { decodeList } from "../../brick/backup/removal-list.ts";
import { readRepositoryFile } from "../../brick/backup/repository-file.ts";
import { decodeFragmentHeader } from "../../brick/backup/store/fragment.ts";
import { keyFor, macOf } from "../../brick/backup/store/repository-key.ts";
import { agreeOnServers, inUseName } from "../../brick/backup/store/servers-in-use.ts";
import { MemoryServers } from "../../brick/backup/store/testing/memory-servers.ts";
import { crc32 } from "../../brick/crc32.ts";
import { type FormatName, formatVersions } from "../../brick/format-versions.ts";
import type { SiteConnection } from "../../brick/platform/site-network.ts";
import { startApiServer } from "../../control/api/api-server-io.ts";
import { joiningAt } from "../../control/api/bricks/joining.ts";
import { postToBrick } from "../../control/api/client/join-client-io.ts";
import { attachingAt } from "../../control/api/hosts/attaching.ts";
import { StubNode } from "../../control/api/testing/stub-node.ts";
import { decodeRecord, encodeRecord } from "../../control/history/history-file.ts";
import { stepRecord } from "../../control/history/traffic-history.ts";
import { addressesFile, readPeers } from "../../control/membership/peer-files.ts";
import { decodeVersioned, greeting } from "../../control/mirror/greeting.ts";
import { askOnce, siteGreetingMessage } from "../../control/site/site-messages.ts";
import { readRecord as readVolumeRecord } from "../../tools/csi/node/node-state-io.ts";
import { publicationIn } from "../../tools/csi/publication.ts";
import { establishServer } from "../../tools/endisk/backup-server/server-identity-io.ts";
import { readRecord, writeRecord } from "../../tools/endisk/bootstrap/brick-record-io.ts";
import { readIdentity } from "../../tools/endisk/data-folder/brick-identity-io.ts";
import { readIndexLink, writeIndexLink } from "../../tools/endisk/data-folder/index-link-io.ts";
import { parseHealthFile } from "../../tools/endisk/disk-health/health-file-io.ts";
import { openSealed } from "../../tools/endisk/keys/locked-folder-io.ts";
import { attachmentsFolder, readAttachment } from "../../tools/linux/attach/attachments-io.ts";
import { readInstalledBuild } from "../../tools/linux/installation-io.ts";
import { requestIn } from "../../tools/proxmox/agent-io.ts";
import { readTokenFile } from "../../tools/proxmox/config-folder-io.ts";
import { activationsIn } from "../../tools/proxmox/devices-io.ts";
import { codeFiles } from "../testing/source-files.ts";
import { withStateIn } from "./node-files-io.ts";

/** Every reader meets data of a later build here, of which it understands only the version. */

const version = 99;
const future = Buffer.from(JSON.stringify({ version }));
const key = Buffer.alloc(32);
const id = "a".repeat(32);

const folder = fs.mkdtempSync(join(tmpdir(), "endisk-versions-"));
after(() => fs.rmSync(folder, { recursive: true }));

/** Reads a file of a later build. The reader must leave it as it is. */
async function fromFile(name: string, read: (path: string) => unknown, bytes = future) {
  const path = join(folder, name);
  fs.mkdirSync(join(path, ".."), { recursive: true });
  fs.writeFileSync(path, bytes, { mode: 0o600 });
  try {
    return await read(path);
  } finally {
    assert.deepEqual(fs.readFileSync(path), bytes);
  }
}

function fromPeerFile(name: FormatName) {
  const bytes = Buffer.from(JSON.stringify({ checksum: crc32(future), body: String(future) }));
  const disk = { open: async () => ({ read: async () => bytes, close: async () => {} }) };
  return readPeers({ disk } as never, { ...addressesFile, name });
}

/** A store or a backup server that returns these bytes for every name, and cannot be written. */
const storeWith = (...parts: Buffer[]) => ({ get: async () => ({ bytes: Buffer.concat(parts) }) });

function fromRepositoryFile(signedVersion: number) {
  const signed = Buffer.from(JSON.stringify([signedVersion, true, ""]));
  const mac = macOf(keyFor(id, "repository"), "repository.json", signed).toString("hex");
  const file = JSON.stringify({ version, isEncrypted: true, scriptHash: "", mac });
  return readRepositoryFile(storeWith(Buffer.from(file)) as never, id);
}

async function posted(path: string): Promise<string> {
  const { node } = new StubNode();
  const server = await startApiServer({
    host: "127.0.0.1",
    port: 0,
    joining: joiningAt(node),
    attaching: attachingAt({ node, random: randomBytes }),
    secret: () => key,
    metrics: async () => "",
    health: () => ({ ready: true, facts: { brick: 1 } }),
    log: () => {},
  });
  return postToBrick(`127.0.0.1:${server.port}`, path, { version }).finally(() => server.close());
}

/** Each throws its refusal, or returns the reply that carries it. */
const readers: Record<FormatName, () => unknown> = {
  "brick.json": () => fromFile("brick.json", () => readIdentity(folder)),
  "keys.sealed": () => fromFile("keys.sealed", () => openSealed(folder, [key])),
  "index.json": () => {
    const link = { folder: ".", uuid: id, tokens: [id.slice(16)] };
    writeIndexLink(folder, link);
    assert.deepEqual(readIndexLink(folder), link);
    return fromFile("index.json", () => readIndexLink(folder));
  },
  "peers.json": () => fromPeerFile("peers.json"),
  "sightings.json": () => fromPeerFile("sightings.json"),
  "history record": () => decodeRecord(encodeRecord({ version }), stepRecord, "history/space"),
  "build.json": () => fromFile("build.json", readInstalledBuild),
  "disks.json": () => parseHealthFile(String(future)),
  "server.json": () => {
    assert.deepEqual(establishServer(folder, "a"), establishServer(folder, "a"));
    return fromFile("server.json", () => establishServer(folder, "a"));
  },
  "bootstrap record": () =>
    withStateIn(folder, () => {
      writeRecord(folder, { clusterId: id, number: 2 } as never);
      assert.equal(readRecord(folder)?.number, 2);
      return fromFile(`endisk/bricks/${encodeURIComponent(folder.slice(1))}`, () =>
        readRecord(folder),
      );
    }),
  "attachment file": () =>
    fromFile(`${attachmentsFolder}/db.json`, () => readAttachment({ root: folder } as never, "db")),
  "CSI volume record": () =>
    fromFile(`volumes/${id}.json`, () => readVolumeRecord({ stateFolder: folder } as never, id)),
  "CSI publish context": () => publicationIn({ version: String(version) }),
  "token file": () => fromFile("fast.endisk", readTokenFile),
  "Proxmox disk record": () => fromFile(`disks/${id}.json`, () => activationsIn(folder).read(id)),
  "Proxmox call": () => requestIn(String(future)),
  "repository.json": () => fromRepositoryFile(version),
  "backup record": () => decodeBackup(future),
  "removal list": () => decodeList(future),
  "backup fragment": () => {
    const head = Buffer.concat([Buffer.from("ENDo"), Buffer.of(version)], 48);
    return decodeFragmentHeader({ key, name: "a" }, Buffer.concat([head, macOf(key, "a", head)]));
  },
  "list of backup servers": () => {
    const server = storeWith(macOf(key, inUseName, future), future);
    const link = { number: 1, call: (act: (store: object) => unknown) => act(server) };
    return agreeOnServers([link as never], key, 0);
  },
  "join request": () => posted("/join"),
  "attach request": () => posted("/attach"),
  "site message": () => {
    const clock = { after: () => ({ cancel() {} }) };
    const connection: SiteConnection = {
      handle: ({ message }) => message(siteGreetingMessage.type, future),
      send() {},
      close() {},
    };
    return askOnce(clock as never, connection, siteGreetingMessage, { addresses: null });
  },
  "mirror greeting": () => decodeVersioned(greeting, future),
};

test("every reader refuses a version that it does not know, and names it", async () => {
  for (const [format, read] of Object.entries(readers)) {
    const told = await Promise.resolve()
      .then(read)
      .catch((error: Error) => error.message);
    assert.match(`${format}: ${told}`, /format version 99, .* upgrade the END that reads it/);
  }
});

test("a store cannot block restores by changing the version in repository.json", async () => {
  assert.equal(await fromRepositoryFile(formatVersions["repository.json"]), "foreign");
});

test("one server's later fragment stops no listing, and those of all are named", async () => {
  const { store, servers, time } = new MemoryServers({ dataCount: 2, parityCount: 2 });
  const head = Buffer.concat([Buffer.from("ENDo"), Buffer.of(version)], 48);
  const fragment = [head, macOf(store.key, "a", head)];
  const list = () => time.until(store.list("")[Symbol.asyncIterator]().next());
  await servers[0]!.put("a", fragment);
  assert.equal((await list()).done, true);
  for (const server of servers.slice(1)) await server.put("a", fragment);
  await assert.rejects(list(), /4 backup servers cannot be listed: .* format version 99/);
});

test("a malformed attach request is refused without a question to the leader", async (t) => {
  const { node } = new StubNode();
  t.mock.method(node.control, "refresh", () => assert.fail("it has asked"));
  const reply = await attachingAt({ node, random: randomBytes })({ version: 1 }, "a stranger");
  assert.equal(!reply.ok && reply.fault.code, "refused");
});

test("each binary format has a magic of its own", () => {
  const product = codeFiles.filter(({ path }) => !/^test\/|\.test\.ts$|\/testing\//.test(path));
  const declared = product.flatMap(({ path, text }) =>
    [...text.matchAll(/0x(454e44\w\w)\b|\("(END\w)"/g)].map(([, hex, letters]) => [
      letters ?? String(Buffer.from(hex!, "hex")),
      path,
    ]),
  );
  const magics = {
    ENDb: "brick/log/batch-format.ts",
    ENDf: "brick/rpc/frame.ts",
    ENDh: "brick/rpc/handshake.ts",
    ENDk: "brick/crypt/key-file.ts",
    ENDl: "control/raft/raft-log-format.ts",
    ENDn: "control/raft/raft-state-format.ts",
    ENDo: "brick/backup/store/fragment.ts",
    ENDr: "brick/log/batch-format.ts",
    ENDs: "brick/store/superblock.ts",
    ENDt: "control/raft/raft-log-format.ts",
    ENDv: "control/raft/raft-state-format.ts",
    ENDy: "control/history/history-file.ts",
  };
  assert.deepEqual(declared.sort(), Object.entries(magics));
});
