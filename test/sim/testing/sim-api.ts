import { pauseFor } from "../../../brick/platform/pause.ts";
import { Prng } from "../../../brick/platform/prng.ts";
import { Admin, type Requester } from "../../../control/api/admin/admin.ts";
import { Attempts } from "../../../control/api/admin/attempts.ts";
import { ClusterWatch } from "../../../control/api/admin/cluster-watch.ts";
import type { AdminReply } from "../../../control/api/api.ts";
import { type Api, apiOver, replyIn } from "../../../control/api/client/api-call.ts";
import { carryOut, findRoute, mayCall } from "../../../control/api/http/dispatch.ts";
import { routes } from "../../../control/api/http/routes.ts";
import type { Job } from "../../../control/api/resources/cluster-resources.ts";
import type { BrickNode } from "../../../control/node/brick-node.ts";
import type { Deliver } from "../../../control/notify/message.ts";

interface SimApiOptions {
  /** Generates ids and secrets. The default is seeded from the brick's clock and number. */
  readonly prng?: Prng;
  readonly requester?: Requester;
  /** Takes the test messages to receivers of notifications. By default they all succeed. */
  readonly deliver?: Deliver;
  /** Set if the brick has iSCSI portals that list their hosts. Most simulated bricks have none. */
  readonly hasPortals?: true;
}

const anyAdmin: Requester = {
  caller: { role: "admin", by: "ada", account: null, session: null },
  from: "10.0.0.9",
  cookie: { set: () => {}, clear: () => {} },
};

/** One generator for each brick, so that two calls in the same instant get different ids. */
const prngs = new WeakMap<BrickNode, Prng>();

/** The API of a simulated brick: real routes, checks and JSON, without HTTP. */
export function apiAt(node: BrickNode, options: SimApiOptions = {}): Api {
  const seed = 1000 * Math.floor(node.platform.clock.nowMs()) + node.number;
  if (!prngs.has(node)) prngs.set(node, new Prng(seed % 2 ** 31));
  const { prng = prngs.get(node)!, requester = anyAdmin, deliver = async () => null } = options;
  const watch = new ClusterWatch(node);
  const idle = { traffic: new Map(), connected: new Map() };
  if (options.hasPortals !== true) Object.assign(watch, { activity: async () => idle });
  const random = (bytes: number) => prng.fill(Buffer.alloc(bytes));
  const deps = { node, watch, attempts: new Attempts(), random, deliver };
  return apiOver(async ({ method, path: target, body }) => {
    const [path = "", query] = target.split("?");
    const request = { method, path, query: new URLSearchParams(query), body: Buffer.from(body) };
    const found = findRoute(routes, request);
    const answer =
      "status" in found
        ? found
        : (mayCall(found.route, requester.caller) ??
          (await carryOut(found, request, new Admin(deps, requester))));
    if (Buffer.isBuffer(answer.body)) return { ok: true, value: answer.body };
    return replyIn(answer.status, JSON.stringify(answer.body));
  });
}

/** Polls a job until it has ended, as the command line does, and returns its result or error. */
export async function resultOf(
  node: BrickNode,
  started: Promise<AdminReply<Job>>,
): Promise<AdminReply<NonNullable<Job["result"]>>> {
  for (let reply = await started; ; await pauseFor(node.platform.clock, 100)) {
    if (!reply.ok) return reply;
    const { id, result, error } = reply.value;
    if (error !== undefined) return { ok: false, fault: error };
    if (result !== undefined) return { ok: true, value: result };
    reply = await apiAt(node)("GET /v1/jobs/{id}", { id: id! });
  }
}
