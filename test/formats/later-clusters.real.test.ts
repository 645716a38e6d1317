import assert from "node:assert/strict";
import { test } from "node:test";
import { releaseVersion } from "../../brick/build-version.ts";
import { checkGoldenCluster } from "./golden-cluster-checks.ts";
import { archiveName } from "./golden-cluster-io.ts";
import { firstRelease, versionsWith } from "./golden-folders.ts";

/** test/smoke/golden-cluster.test.ts opens the cluster of the first release. */

const versions = versionsWith(archiveName).filter((version) => version !== firstRelease);

test("the version in package.json has a golden cluster", () => {
  assert.ok(versions.includes(releaseVersion));
});

for (const version of versions) checkGoldenCluster(version);
