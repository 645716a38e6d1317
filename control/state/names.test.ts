import assert from "node:assert/strict";
import { test } from "node:test";
import { apiTokenName, userName } from "./accounts/account-schema.ts";
import { repositoryName } from "./backups/backup-schema.ts";
import { projectName, snapshotName, volumeName } from "./values.ts";

const offer = (schema: typeof volumeName, given: string) =>
  /; (\S+) would do$/.exec(schema.safeParse(given).error!.issues[0]!.message)?.[1];

test("a refused name gets the nearest one that would do", () => {
  for (const given of ["WEB-SRV01", "web_srv01", " Web - Srv01 ", "_wéb__srv01."]) {
    assert.equal(offer(volumeName, given), "web-srv01", given);
  }
  assert.equal(offer(snapshotName, "Before Upgrade_2!"), "Before-Upgrade_2");
  assert.equal(offer(projectName, "x".repeat(1_000_000)), "x".repeat(32));
  for (const given of ["", "___", "磁盘"]) assert.equal(offer(volumeName, given), undefined);
});

test("every kind of name accepts what it offers", () => {
  const kinds = [volumeName, snapshotName, projectName, repositoryName, userName, apiTokenName];
  for (const schema of kinds) {
    for (const given of ["My Disk", "-a", "a\u001b[31m", `${"a".repeat(31)} ${"b".repeat(40)}`]) {
      assert.ok(schema.safeParse(offer(schema, given)).success, given);
    }
  }
});
