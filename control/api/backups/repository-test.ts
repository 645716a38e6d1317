import { isReachable } from "../../../brick/cluster/cluster-state.ts";
import type { RepositoryRecord } from "../../../brick/cluster/records/backups.ts";
import { workerBrickOf } from "../../../brick/cluster/worker-brick.ts";
import type { Admin } from "../admin/admin.ts";
import type { StoreCheck } from "../resources/backup-resources.ts";
import { work } from "./repositories.ts";

/**
 * Any brick may have to take over a repository, and each has its own mounts, user and network. So
 * all of them run the test. The one that serves it now shows each check, and the others one line.
 */
export async function testRepository(admin: Admin, repository: RepositoryRecord) {
  const serving = workerBrickOf(admin.state, repository);
  const checks = await work(admin, repository, { name: "test" });
  if (repository.brick !== 0) return checks;
  const others = Object.values(admin.state.bricks)
    .filter(({ number, status }) => number !== serving && ["up", "down"].includes(status))
    .map(async (brick): Promise<StoreCheck> => {
      const fault = isReachable(brick)
        ? await faultAt(admin, { ...repository, brick: brick.number })
        : "it is down, and was not tested";
      const what = `all this from brick ${brick.number}`;
      return { what, ok: fault === null, result: fault ?? "passed" };
    });
  return [...checks, ...(await Promise.all(others))];
}

async function faultAt({ node }: Admin, repository: RepositoryRecord): Promise<string | null> {
  const reply = await node.backups.work.ask(repository, { name: "test" });
  if (!reply.ok) return reply.fault.message;
  const failed = reply.value.find(({ ok }) => !ok);
  return failed === undefined ? null : `${failed.what}: ${failed.result}`;
}
