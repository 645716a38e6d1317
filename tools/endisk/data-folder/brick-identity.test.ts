import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import {
  readSecret,
  SecretFileError,
  secretFileName,
  writeSecret,
} from "../../../control/api/api-secret-io.ts";
import { type Joining as JoinServer, startApiServer } from "../../../control/api/api-server-io.ts";
import { joinTokenText, tokenHash, tokenSecret } from "../../../control/api/join-token.ts";
import { freePort } from "../../../test/harness/free-port-io.ts";
import "../../../test/harness/own-state-io.ts";
import { BrickStartError } from "../command-line/brick-options.ts";
import {
  type BrickIdentity,
  establishIdentity,
  identityFileName,
  readIdentity,
  writeIdentity,
} from "./brick-identity-io.ts";
import { joiningFileName } from "./joining-io.ts";

const identity: BrickIdentity = {
  version: 1,
  clusterId: "0123456789abcdef".repeat(2),
  number: 3,
  uuid: "ab".repeat(16),
  origin: "join",
  begun: true,
  listen: "127.0.0.1:3270",
  portal: "127.0.0.1:3260",
  announce: "127.0.0.1:3260",
  api: "127.0.0.1:3280",
  domain: "rack 7",
  capacityBytes: 1_234_567_890,
  peers: [{ number: 1, peerAddress: "127.0.0.1:4270", apiAddress: "127.0.0.1:4280" }],
};

function inFolder(action: (folder: string) => void): void {
  const folder = mkdtempSync(join(tmpdir(), "end-identity-"));
  try {
    action(folder);
  } finally {
    rmSync(folder, { recursive: true });
  }
}

test("a damaged or truncated identity file is refused, never read with wrong values", () => {
  inFolder((folder) => {
    writeIdentity(folder, identity);
    assert.deepEqual(readIdentity(folder), identity);
    const path = join(folder, identityFileName);
    const bytes = readFileSync(path);
    let refused = 0;
    const check = (damaged: Buffer) => {
      writeFileSync(path, damaged);
      try {
        assert.deepEqual(readIdentity(folder), identity);
      } catch (error) {
        if (!(error instanceof BrickStartError)) throw error;
        refused += 1;
      }
    };
    for (let bit = 0; bit < 8 * bytes.length; bit += 11) {
      const damaged = Buffer.from(bytes);
      damaged[bit >> 3]! ^= 1 << (bit & 7);
      check(damaged);
    }
    assert.ok(refused > bytes.length / 3, `only ${refused} flips were refused`);
    for (let length = 0; length < bytes.length - 1; length += 7) check(bytes.subarray(0, length));
    check(Buffer.alloc(bytes.length));
    writeFileSync(path, String(bytes).replace('"version": 1', '"version": 3'));
    assert.throws(() => readIdentity(folder), /is damaged .its version/);
  });
});

type Join = JoinServer["join"];

const secret = Buffer.alloc(32, 0x5a);

interface Joining {
  readonly folder: string;
  /** The uuids with which the brick asked to join. */
  readonly asked: readonly string[];
  /** The port of the joining brick's iSCSI portal. */
  readonly portal: number;
  joinIt(): ReturnType<typeof establishIdentity>;
}

/** Runs `action` with an empty folder and a fake cluster. `answer` gives the nth join's reply. */
async function joining(
  answer: (times: number) => Awaited<ReturnType<Join>>,
  action: (joining: Joining) => Promise<void>,
): Promise<void> {
  const asked: string[] = [];
  const folder = mkdtempSync(join(tmpdir(), "end-identity-"));
  const tokenId = Buffer.alloc(8, 1);
  const key = tokenSecret(secret, tokenId.toString("hex"));
  const joining: JoinServer = {
    noteRefusal: () => {},
    peerAddresses: () => [],
    tokenHash: async () => ({ ok: true, value: tokenHash(key) }),
    join: async (_, { uuid }) => answer(asked.push(uuid)),
  };
  const server = await startApiServer({
    host: "127.0.0.1",
    port: 0,
    joining,
    secret: () => secret,
    metrics: async () => "",
    health: () => ({ ready: true, facts: {} }),
    log: () => {},
  });
  try {
    const tokenFile = join(folder, "token");
    writeFileSync(tokenFile, joinTokenText(tokenId, key), { mode: 0o600 });
    const address = `127.0.0.1:${server.port}`;
    const [listen, portal, api] = await Promise.all([freePort(), freePort(), freePort()]);
    const at = (port: number) => `127.0.0.1:${port}`;
    const joinIt = () =>
      establishIdentity({
        dataFolder: folder,
        peers: [],
        encrypt: null,
        init: false,
        join: { address, token: { file: tokenFile }, spare: false },
        listen: at(listen),
        portal: at(portal),
        announce: at(portal),
        api: at(api),
        domain: null,
        capacityBytes: 2 ** 30,
        memoryBytes: 2 ** 28,
        masterKeyFile: null,
        log: () => {},
      });
    await action({ folder, asked, portal, joinIt });
  } finally {
    await server.close();
    rmSync(folder, { recursive: true });
  }
}

const taken: Awaited<ReturnType<Join>> = {
  ok: true,
  value: { clusterId: "ab".repeat(16), number: 4, peers: [] },
};
const isLeft = (folder: string) => existsSync(join(folder, joiningFileName));

test("a joining brick takes the cluster's secret over one left by an interrupted init", async () => {
  await joining(
    () => taken,
    async ({ folder, joinIt }) => {
      writeFileSync(join(folder, secretFileName), "half of it", { mode: 0o600 });
      const made = await joinIt();
      assert.deepEqual(made.secret, secret);
      assert.equal(made.identity.number, 4);
      assert.deepEqual(readSecret(folder), secret);
      assert.equal(isLeft(folder), false);
    },
  );
});

test("a joining brick that got no answer retries with the same uuid", async () => {
  const away = { code: "unavailable", message: "no leader" } as const;
  const answer = (times: number) => (times === 1 ? ({ ok: false, fault: away } as const) : taken);
  await joining(answer, async ({ folder, asked, joinIt }) => {
    await assert.rejects(joinIt(), /no leader/);
    assert.equal(isLeft(folder), true);
    const { identity } = await joinIt();
    assert.deepEqual(asked, [identity.uuid, identity.uuid]);
    assert.equal(isLeft(folder), false);
    assert.deepEqual(readIdentity(folder), identity);
  });
});

test("a joining brick whose old uuid is refused retries once with a new one", async () => {
  const answer = (times: number) => {
    const code = times === 1 ? "unavailable" : "conflict";
    return { ok: false, fault: { code, message: "it is brick 4 already" } } as const;
  };
  await joining(answer, async ({ folder, asked, joinIt }) => {
    await assert.rejects(joinIt(), /brick 4 already/);
    await assert.rejects(joinIt(), /brick 4 already/);
    assert.equal(asked.length, 3);
    assert.equal(asked[1], asked[0]);
    assert.notEqual(asked[2], asked[0]);
    assert.equal(isLeft(folder), false);
  });
});

test("a brick whose port is in use fails before it uses up its join token", async () => {
  await joining(
    () => taken,
    async ({ asked, portal, joinIt }) => {
      const other = createServer().listen(portal, "127.0.0.1");
      await once(other, "listening");
      await assert.rejects(joinIt(), { code: "EADDRINUSE", port: portal });
      assert.deepEqual(asked, []);
      other.close();
      assert.equal((await joinIt()).identity.number, 4);
    },
  );
});

test("a truncated uuid from an interrupted join is replaced", async () => {
  await joining(
    () => taken,
    async ({ folder, asked, joinIt }) => {
      writeFileSync(join(folder, joiningFileName), "ab".repeat(15));
      const { identity } = await joinIt();
      assert.deepEqual(asked, [identity.uuid]);
    },
  );
});

test("a damaged cluster secret file is refused", () => {
  inFolder((folder) => {
    writeSecret(folder, secret);
    assert.deepEqual(readSecret(folder), secret);
    const path = join(folder, secretFileName);
    const bytes = readFileSync(path);
    for (const damaged of [Buffer.alloc(bytes.length), bytes.subarray(0, 40), Buffer.alloc(0)]) {
      writeFileSync(path, damaged);
      assert.throws(() => readSecret(folder), SecretFileError);
    }
  });
});
