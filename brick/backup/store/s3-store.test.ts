import assert from "node:assert/strict";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { createServer, type RequestListener } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { describe, type TestContext, test } from "node:test";
import { KiB, MiB, TiB } from "../../sizes.ts";
import type { StoreFault } from "./backup-store.ts";
import { s3Place } from "./s3-address.ts";
import { S3Client, type S3Credentials } from "./s3-client-io.ts";
import { faultOfConnection, faultOfReply } from "./s3-faults.ts";
import { S3Store } from "./s3-store.ts";
import { type ServerRig, startServer } from "./testing/server-rig.ts";
import { examineStore, namesIn, rejectsWith } from "./testing/store-suite.ts";
import { textsOf } from "./xml-text.ts";

const some = [Buffer.from("some")];

/** Opens a store with a small listing page size, so that the tests exercise pagination. */
function storeIn(
  origin: string,
  credentials: S3Credentials,
  address = "s3://lab2/end",
  attemptsMax = 1,
): S3Store {
  const place = s3Place({ address, endpoint: origin, region: "" });
  return new S3Store(new S3Client(place, credentials, { attemptsMax }), 3);
}

examineStore("S3", { locks: "refuses" }, async () => {
  const rig = await startServer();
  return {
    store: storeIn(rig.origin, rig.credentials),
    nowMs: () => Date.now() + rig.clock.aheadMs,
    sleep: async (forMs) => void (rig.clock.aheadMs += forMs),
    close: rig.close,
  };
});

async function withServer(body: (rig: ServerRig) => Promise<void>, sizeBytes?: number) {
  const rig = await startServer(sizeBytes);
  try {
    await body(rig);
  } finally {
    await rig.close();
  }
}

/** Opens a store whose server answers as the test says. */
async function scriptedStore(
  t: TestContext,
  answer: RequestListener,
  attemptsMax = 1,
): Promise<S3Store> {
  const server = createServer(answer);
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const credentials = { accessKeyId: "a", secretAccessKey: "b" };
  return storeIn(`http://127.0.0.1:${port}`, credentials, undefined, attemptsMax);
}

const versionOfA = (id: number) =>
  `<Version><Key>end/a</Key><VersionId>${id}</VersionId></Version>`;
const accessDenied = "<Error><Code>AccessDenied</Code></Error>";

describe("an S3-compatible store", () => {
  test("a truncated or non-S3 reply is not mistaken for a complete listing", async () => {
    let answer = "";
    const server = createServer((request, response) => {
      request.resume();
      response.end(answer);
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as AddressInfo;
    const store = storeIn(`http://127.0.0.1:${port}`, { accessKeyId: "a", secretAccessKey: "b" });
    const cut = "<ListBucketResult><IsTruncated>true</IsTruncated>";
    try {
      for (answer of ["<html>Please log in</html>", cut, `${cut}</ListBucketResult>`]) {
        await rejectsWith("unreachable", () => namesIn(store, "backups/"));
      }
    } finally {
      server.close();
    }
  });

  test("a lock fails if a hidden version's could be lifted, or if there are too many", async (t) => {
    let versionCount = 1;
    const store = await scriptedStore(t, ({ url = "" }, response) => {
      const mode = url.includes("versionId=1") ? "GOVERNANCE" : "COMPLIANCE";
      const rule = `<Mode>${mode}</Mode><RetainUntilDate>2100-01-01</RetainUntilDate>`;
      if (url.includes("versioning")) response.end("<Status>Enabled</Status>");
      else if (url.includes("versions")) response.end(versionOfA(1).repeat(versionCount));
      else response.end(`<Retention>${rule}</Retention>`);
    });
    await assert.rejects(store.lock("a", Date.now()), /ignores locks/);
    versionCount = 101;
    await assert.rejects(store.lock("a", Date.now()), /more than 100 versions/);
  });

  test("a version that keeps a lock in the mode GOVERNANCE is reported after the others", async (t) => {
    const modes: Record<string, string> = { 1: "GOVERNANCE", 2: "GOVERNANCE" };
    const store = await scriptedStore(t, ({ method, url = "" }, response) => {
      const id = /versionId=(\d)/.exec(url)?.[1] ?? "";
      if (method === "PUT" && id === "2") modes[id] = "COMPLIANCE";
      const rule = `<Mode>${modes[id]}</Mode><RetainUntilDate>2100-01-01</RetainUntilDate>`;
      if (url.includes("versioning")) response.end("<Status>Enabled</Status>");
      else if (url.includes("versions")) response.end(versionOfA(2) + versionOfA(1));
      else if (method === "PUT" && id === "1") response.writeHead(403).end(accessDenied);
      else response.end(`<Retention>${rule}</Retention>`);
    });
    await rejectsWith("locked", () => store.lock("a", Date.now()));
    assert.equal(modes[2], "COMPLIANCE");
  });

  test("versions are found as soon as a key that was denied may read them", async (t) => {
    let isDenied = true;
    const store = await scriptedStore(t, ({ url = "" }, response) => {
      if (isDenied) response.writeHead(403).end(accessDenied);
      else response.end(url.includes("versioning") ? "<Status>Enabled</Status>" : versionOfA(1));
    });
    assert.equal((await store.versions.readersOf("a")).length, 0);
    isDenied = false;
    assert.equal((await store.versions.readersOf("a")).length, 1);
  });

  test("a deletion that is denied after its lock has expired names the permission", async (t) => {
    let until = "2100-01-01";
    const store = await scriptedStore(t, ({ method, url = "" }, response) => {
      const rule = `<Mode>COMPLIANCE</Mode><RetainUntilDate>${until}</RetainUntilDate>`;
      if (url.includes("versioning")) response.end("<Status>Enabled</Status>");
      else if (url.includes("versions")) response.end(versionOfA(1));
      else if (method === "POST") response.end(`<DeleteResult>${accessDenied}</DeleteResult>`);
      else response.end(`<Retention>${rule}</Retention>`);
    });
    await rejectsWith("locked", () => store.remove(["a"]));
    until = "2020-01-01";
    await assert.rejects(store.remove(["a"]), { fault: "denied", message: /DeleteObjectVersion/ });
  });

  test("a deletion is repeated for the keys that fail inside a reply with status 200", async (t) => {
    const slowDown = "<Error><Key>end/b</Key><Code>SlowDown</Code></Error>";
    let answers = ["<Error><Code>InternalError</Code></Error>", slowDown, "<DeleteResult/>"];
    const asked: string[] = [];
    const store = await scriptedStore(
      t,
      (request, response) => {
        if (request.method !== "POST") return void response.end();
        void text(request).then((xml) => {
          asked.push(textsOf(xml, "Key").join());
          response.end(answers.shift());
        });
      },
      3,
    );
    await store.remove(["a", "b"]);
    assert.deepEqual(asked, ["end/a,end/b", "end/a,end/b", "end/b"]);
    answers = [slowDown, slowDown, slowDown];
    await rejectsWith("unreachable", () => store.remove(["b"]));
  });

  test("a key that cannot list the versions of a versioned bucket hides no object", async (t) => {
    const hidden: string[] = [];
    const store = await scriptedStore(t, (request, response) => {
      if (request.method === "GET") return void response.writeHead(403).end(accessDenied);
      void text(request).then((xml) => {
        hidden.push(...textsOf(xml, "Key"));
        response.end("<Deleted><DeleteMarker>true</DeleteMarker></Deleted>");
      });
    });
    for (const call of [() => store.remove(["a"]), () => store.versions.usageOf("a")]) {
      await assert.rejects(call, { fault: "denied", message: /needs ListBucketVersions/ });
    }
    assert.deepEqual(hidden, ["end/test/versioning"]);
  });

  test("the current version is not taken for a replaced one, however it is listed", async (t) => {
    const entry = (id: string) =>
      `<Version><Key>end/a</Key><VersionId>${id}</VersionId><IsLatest>true</IsLatest></Version>`;
    const deleted: string[] = [];
    const store = await scriptedStore(t, (request, response) => {
      void text(request).then((xml) => {
        deleted.push(...textsOf(xml, "Object"));
        const isAsked = request.url!.includes("versioning");
        response.end(
          isAsked ? "<Status>Enabled</Status>" : ["2", "1", "2", ""].map(entry).join(""),
        );
      });
    });
    await store.versions.removeReplaced("a", async () => true);
    assert.deepEqual(deleted, ["<Key>end/a</Key><VersionId>1</VersionId>"]);
  });

  test("a store that gives version ids and keeps no versions needs no permission for them", async (t) => {
    const store = await scriptedStore(t, ({ method }, response) => {
      if (method === "GET") response.writeHead(403).end(accessDenied);
      else response.setHeader("x-amz-version-id", "1").end();
    });
    await store.put("a", some);
    await store.remove(["a"]);
  });

  test("a listing without an end, a huge answer and control codes in a message are stopped", async (t) => {
    let answer = { status: 200, text: "" };
    const store = await scriptedStore(t, (_request, response) =>
      response.writeHead(answer.status).end(answer.text),
    );
    const more = "<IsTruncated>true</IsTruncated><NextContinuationToken>1</NextContinuationToken>";
    answer.text = `<ListBucketResult>${more}</ListBucketResult>`;
    await assert.rejects(namesIn(store, "backups/"), /a list that never ends/);
    await assert.rejects(
      store.listHeads("backups/", 64)[Symbol.asyncIterator]().next(),
      /short pages/,
    );
    answer.text = "x".repeat(5 * MiB);
    await assert.rejects(namesIn(store, "backups/"), /too large/);
    answer = { status: 400, text: "<Code>constructor</Code><Message>a&#27;[2Jb</Message>" };
    await assert.rejects(store.get("a"), /\(400 constructor a\?\[2Jb\)/);
  });

  test("a wrong key, bucket, clock or host name each gives an error that names the cause", async () => {
    await withServer(async (rig) => {
      const { origin, credentials } = rig;
      const fails = async (store: S3Store, fault: StoreFault, text: RegExp) => {
        await rejectsWith(fault, () => store.put("a", some));
        await assert.rejects(() => store.get("a"), text);
        await assert.rejects(() => namesIn(store, ""), text);
      };
      const otherId = { ...credentials, accessKeyId: "other" };
      await fails(storeIn(origin, otherId), "denied", /does not know the access key/);
      const otherSecret = { ...credentials, secretAccessKey: "other" };
      await fails(storeIn(origin, otherSecret), "denied", /secret of the access key is wrong/);
      const otherBucket = storeIn(origin, credentials, "s3://other");
      await fails(otherBucket, "wrong", /has no bucket other/);
      rig.clock.aheadMs = 3_600_000;
      await fails(storeIn(origin, credentials), "denied", /clocks .* differ too much/);
      const nowhere = storeIn("http://127.0.0.1:1", credentials);
      await fails(nowhere, "unreachable", /nothing listens there/);
    });
  });

  test("a full backup server refuses puts until an object is removed", async () => {
    await withServer(async ({ origin, credentials }) => {
      const store = storeIn(origin, credentials);
      await store.put("a", [Buffer.alloc(60 * KiB)]);
      await rejectsWith("full", () => store.put("b", [Buffer.alloc(60 * KiB)]));
      await store.put("a", [Buffer.alloc(80 * KiB)]);
      await store.remove(["a"]);
      // The rest of the quota is for the object's two folders and its lock.
      await store.put("b", [Buffer.alloc(88 * KiB)]);
    }, 100 * KiB);
  });

  test("two repositories in one bucket do not see each other", async () => {
    await withServer(async ({ origin, credentials, folder }) => {
      const [first, second] = ["s3://lab2/one", "s3://lab2/one-more"].map((address) =>
        storeIn(origin, credentials, address),
      ) as [S3Store, S3Store];
      await first.put("a", some);
      await second.put("b", some);
      assert.deepEqual(await namesIn(first, ""), ["a"]);
      assert.deepEqual(await namesIn(second, ""), ["b"]);
      assert.deepEqual(readdirSync(join(folder, "objects")), ["one", "one-more"]);
    });
  });

  test("an idle 1 TiB repository costs a backup server less than 2 KB/s of traffic", async () => {
    await withServer(async (rig) => {
      const place = s3Place({ address: "s3://lab2", endpoint: rig.origin, region: "" });
      const store = new S3Store(new S3Client(place, rig.credentials));
      const objects = 20;
      for (let object = 0; object < objects; object += 1) {
        await store.put(`blocks/${String(object).padStart(24, "0")}`, [Buffer.alloc(100)]);
      }
      const before = rig.trafficBytes();
      let listed = 0;
      for await (const { head } of store.listHeads("", 64)) listed += head.length === 64 ? 1 : 0;
      assert.equal(listed, objects);
      // The only traffic is the daily listing, plus a scrub that samples a few KiB.
      const packs = TiB / (16 * MiB);
      const bytesPerSecond = ((rig.trafficBytes() - before) / objects) * (packs / 86_400);
      assert.ok(bytesPerSecond > 0 && bytesPerSecond < 2000, `${bytesPerSecond} bytes a second`);
    });
  });

  test("a transient failure is retried, and a denied request is not", async () => {
    let statuses = [503, 500, 200];
    let requests = 0;
    const server = createServer((request, response) => {
      request.resume();
      requests += 1;
      response.writeHead(statuses.shift() ?? 500).end();
    });
    server.listen(0, "127.0.0.1");
    await once(server, "listening");
    try {
      const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
      const place = s3Place({ address: "s3://bucket", endpoint, region: "" });
      const credentials = { accessKeyId: "a", secretAccessKey: "b" };
      const store = new S3Store(new S3Client(place, credentials));
      await store.put("a", some);
      assert.equal(requests, 3);
      statuses = [403, 200];
      await rejectsWith("denied", () => store.put("a", some));
      assert.equal(requests, 4);
    } finally {
      server.closeAllConnections();
      server.close();
    }
  });

  test("the error replies of other vendors' stores map to the right faults", () => {
    const place = { origin: "https://s3.example.org", region: "eu", bucket: "b" };
    const faultOf = (status: number, code: string, rest = "") => {
      const body = Buffer.from(`<Error><Code>${code}</Code>${rest}</Error>`);
      return faultOfReply(place, { status, headers: {}, body });
    };
    assert.equal(faultOf(403, "AccessDenied", "<Message>Quota reached</Message>").fault, "full");
    assert.equal(faultOf(507, "Whatever").fault, "full");
    assert.match(
      faultOf(400, "AuthorizationHeaderMalformed", "<Region>eu-west-3</Region>").message,
      /set the region to eu-west-3/,
    );
    assert.equal(faultOf(403, "ObjectLockedByBucketPolicy").fault, "locked");
    assert.match(faultOf(400, "ExpiredToken").message, /temporary access key has expired/);
    assert.equal(faultOf(501, "NotImplemented").fault, "unsupported");
    assert.equal(faultOf(200, "").fault, "wrong");
  });

  test("an unknown host and a self-signed certificate give different faults", () => {
    const faultOf = (code: string) =>
      faultOfConnection("https://s3.example.org", Object.assign(new Error("no"), { code }));
    assert.match(faultOf("ENOTFOUND").message, /no host of that name is known/);
    assert.equal(faultOf("ENOTFOUND").fault, "unreachable");
    assert.equal(faultOf("DEPTH_ZERO_SELF_SIGNED_CERT").fault, "wrong");
    assert.equal(faultOf("SOMETHING_ELSE").fault, "unreachable");
  });

  test("a malformed address or endpoint is refused", async () => {
    const placeOf = (address: string, endpoint = "") => s3Place({ address, endpoint, region: "" });
    assert.deepEqual(placeOf("s3://backup/some/end/"), {
      origin: "https://backup.s3.us-east-1.amazonaws.com",
      bucketPath: "",
      region: "us-east-1",
      bucket: "backup",
      prefix: "some/end/",
    });
    for (const [address, endpoint, expected] of [
      ["s3://my.backup", "", "https://s3.us-east-1.amazonaws.com/my.backup"],
      ["s3://backup", "https://s3.example.org/", "https://s3.example.org/backup"],
      ["s3://backup", "https://example.org/s3/", "https://example.org/s3/backup"],
      ["s3://backup", "https://{bucket}.example.org", "https://backup.example.org"],
    ] as const) {
      const { origin, bucketPath } = placeOf(address, endpoint);
      assert.equal(origin + bucketPath, expected);
    }
    for (const address of ["s3://", "s3:/backup", "s3://Backup", "s3://backup/a b", "/srv/x"]) {
      await rejectsWith("wrong", async () => placeOf(address));
    }
    for (const endpoint of ["s3.example.org", "ftp://a", "https://a?b", "https://u:p@a"]) {
      await rejectsWith("wrong", async () => placeOf("s3://backup", endpoint));
    }
  });
});
