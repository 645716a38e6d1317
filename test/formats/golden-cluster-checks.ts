import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { readKeys } from "../../tools/endisk/keys/key-folder-io.ts";
import { runEndisk } from "../harness/endisk-io.ts";
import type { RealCluster } from "../harness/real-cluster-io.ts";
import { succeeds } from "../harness/wait-io.ts";
import {
  archiveName,
  contentOf,
  GoldenCluster,
  host,
  plainVolumes,
  repositories,
  user,
} from "./golden-cluster-io.ts";
import { firstRelease, goldenFolder } from "./golden-folders.ts";
import { checkLevel2 } from "./golden-level-2.ts";

/** This build takes over the killed cluster of a release, as after an upgrade. */

/** Which of the secrets are in any file of the folder: as bytes, in hex or in base64. */
function secretsIn(folder: string, secrets: Record<string, Buffer>): string[] {
  const found = new Set<string>();
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const content = readFileSync(join(entry.parentPath, entry.name));
    for (const [name, secret] of Object.entries(secrets)) {
      const forms = [secret, secret.toString("hex"), secret.toString("base64")];
      if (forms.some((form) => content.includes(form))) found.add(name);
    }
  }
  return [...found].sort();
}

export function checkGoldenCluster(version: string): void {
  describe(`the golden cluster of ${version}`, () => {
    const cluster = new GoldenCluster();
    const { bern, oslo } = cluster;
    const archive = join(goldenFolder, version, archiveName);
    before(() => cluster.open(archive));
    after(() => cluster.dispose());

    const assertHas = async (volume: string, text: string, site?: RealCluster) =>
      assert.ok((await cluster.read(volume, site)).equals(contentOf(text)), volume);

    test("every volume, snapshot and clone has its bytes", async () => {
      for (const name of plainVolumes) await assertHas(name, name);
      await assertHas("clone", "before");
      await bern.endisk("volume", "undelete", "deleted");
      await assertHas("deleted", "deleted");
      await bern.endisk("volume", "rollback", "plain", "--to", "before");
      await assertHas("plain", "before");
    });

    test("a brick that has lost its keys accepts them from the others", async () => {
      const folder = join(bern.brickFolder(3), "store/keys");
      const keyFiles = readdirSync(folder).sort();
      assert.ok(keyFiles.length > 0);
      bern.kill(3);
      await bern.waitGone(3);
      for (const name of keyFiles) rmSync(join(folder, name));
      bern.restartBrick(3);
      await bern.waitFor("the keys", () => keyFiles.every((it) => existsSync(join(folder, it))));
      await bern.waitHealthy(3);
    });

    test("the host's secret and the user's password are accepted, and no others", async () => {
      assert.equal(await cluster.logInAsHost("another CHAP secret"), null);
      const session = await cluster.logInAsHost();
      assert.equal(await session?.read(), "guarded");
      await session?.logOut();
      assert.equal(await cluster.post("/v1/session", { ...user, password: "another" }), 401);
      assert.equal(await cluster.post("/v1/session", user), 200);
    });

    test("the CSI driver's token works, and a repeated request finds its claim", async () => {
      const { claimId } = cluster.known;
      assert.deepEqual(await cluster.useClaim(cluster.known), { claimId, found: "claim" });
    });

    test("each repository is restored, and takes a further backup", async () => {
      await cluster.write("compressed", "later");
      for (const name of repositories) {
        await cluster.placeRepository(name);
        const restore = (digest: string, as: string) =>
          bern.endisk("backup", "restore", digest, "--from", name, "--volume", as);
        await restore(cluster.known.digests[name]!, `old-${name}`);
        await assertHas(`old-${name}`, "encrypted");
        await restore(await cluster.backUp("compressed", name), `new-${name}`);
        await assertHas(`new-${name}`, "later");
      }
    });

    if (version !== firstRelease) checkLevel2(cluster, archive);

    test("the recovery file alone restores a backup", async () => {
      const { code, output } = await runEndisk([
        ...["backup", "restore", cluster.known.digests.folder!, "--to", cluster.at("image")],
        ...["--from", cluster.at("repository"), "--recovery-file", cluster.at("folder.recovery")],
      ]);
      assert.equal(code, 0, output);
      assert.ok(readFileSync(cluster.at("image")).equals(contentOf("encrypted")));
    });

    test("the sites know each other, and the mirror resumes and fails over", async () => {
      await bern.endisk("site", "set", "oslo", "--address", oslo.siteListen(1));
      await oslo.endisk("site", "set", "bern", "--address", bern.siteListen(1));
      await cluster.untilMirror(bern, (it) => it.protected && it.state === "ok");
      await oslo.endisk("mirror", "failover", "far");
      await assertHas("mirrored", "mirrored", oslo);
    });

    test("after the upgrade a data folder alone opens nothing, and with the recovery key all", async () => {
      const folder = bern.brickFolder(1);
      const { secret, masterKey } = readKeys(folder)!;
      const recoveryFile = readFileSync(cluster.at("folder.recovery"), "utf8");
      const secrets = {
        secret,
        masterKey: masterKey!,
        repositoryKey: Buffer.from(/AGE-SECRET-KEY-1\w+/.exec(recoveryFile)![0]),
        chapSecret: Buffer.from(host.secret),
        token: Buffer.from(cluster.known.token),
        plaintext: Buffer.from("confidential at "),
      };
      // The release must be able to take its folders back until the level rises.
      const isOld = version === firstRelease;
      assert.equal((await bern.status()).level === 1, isOld);
      assert.equal(existsSync(join(folder, "master.key")), isOld);
      await cluster.write("encrypted", "confidential");
      await bern.endisk("volume", "pin", "encrypted", "1", "--wait");
      await bern.waitFor("the finish", () => succeeds(bern.endisk("upgrade", "--finish")));
      await bern.waitFor("the keys to leave", () => !existsSync(join(folder, "master.key")));
      const keyFile = cluster.at("recovery.key");
      writeFileSync(keyFile, await bern.endisk("secret", "recovery-key"), { mode: 0o600 });
      await bern.stop();
      rmSync(cluster.at("state"), { recursive: true });
      assert.deepEqual(secretsIn(folder, secrets), []);
      assert.match((await bern.tryEndisk("status")).output, /this machine lacks the keys/);

      const image = cluster.at("rescued");
      const rescue = ["rescue", "encrypted", "--data", folder, "--to", image];
      const refused = await runEndisk(rescue);
      assert.deepEqual([refused.code, existsSync(image)], [6, false], refused.output);
      const { code, output } = await runEndisk([...rescue, "--recovery-key-file", keyFile]);
      assert.equal(code, 0, output);
      assert.ok(readFileSync(image).equals(contentOf("confidential")));
    });
  });
}
