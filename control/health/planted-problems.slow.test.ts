import assert from "node:assert/strict";
import { test } from "node:test";
import { apiAt } from "../../test/sim/testing/sim-api.ts";
import { resourceKinds, resourceOf } from "../api/admin/resource-problems.ts";
import type { Api, ReplyOf, RouteName } from "../api/client/api-call.ts";
import { routes } from "../api/http/routes.ts";
import type { ResourceProblem } from "../api/resources/fields.ts";
import type { HealthInput } from "./health-input.ts";
import { meaningOf } from "./problem-codes.ts";
import { withState } from "./testing/healthy-input.ts";
import { brickWith, furnishedInput, ids } from "./testing/planted-cluster.ts";
import { plantedProblems } from "./testing/planted-problems.ts";

/** Plants each problem, and looks at every resource through the real routes. */

interface Shown {
  readonly label: string;
  readonly problems: readonly ResourceProblem[];
}

type Marked = { readonly problems?: ResourceProblem[] | undefined };
type ItemOf<Name extends RouteName> =
  ReplyOf<Name> extends { items: (infer Item)[] } ? Item : never;

async function get<Name extends RouteName>(api: Api, route: Name, fields = {}) {
  const reply = await api(route, ...([fields] as never));
  assert.ok(reply.ok, JSON.stringify(reply));
  return reply.value as ReplyOf<Name>;
}

function shown<Item extends Marked>(items: Item[], labelOf: (item: Item) => string): Shown[] {
  return items.map((item) => ({ label: labelOf(item), problems: item.problems ?? [] }));
}

async function resourcesAt(api: Api): Promise<Shown[]> {
  const list = async <Name extends RouteName>(
    route: Name,
    labelOf: (item: ItemOf<Name>) => string,
    fields = {},
  ) => {
    const { items } = (await get(api, route, fields)) as { items: (ItemOf<Name> & Marked)[] };
    return shown(items, labelOf);
  };
  const lists = await Promise.all([
    list("GET /v1/bricks", ({ number }) => `brick ${number}`),
    list("GET /v1/volumes", ({ name }) => `volume ${name}`),
    list("GET /v1/deleted-volumes", ({ name }) => `deleted volume ${name}`),
    list("GET /v1/snapshots", ({ name }) => `snapshot ${name}`),
    list("GET /v1/schedules", () => "snapshot schedule"),
    list("GET /v1/journals", ({ volume }) => `journal of ${volume}`),
    list("GET /v1/repositories", ({ name }) => `repository ${name}`),
    list("GET /v1/backups", ({ volume }) => `backup of ${volume}`, { repository: "offsite" }),
    list("GET /v1/backup-status", ({ volume }) => `backups of ${volume}`),
    list("GET /v1/backup-schedules", () => "backup schedule"),
    list("GET /v1/mirrors", ({ name }) => `mirror ${name}`),
    list("GET /v1/sites", ({ name }) => `site ${name}`),
    list("GET /v1/projects", ({ name }) => `project ${name}`),
    list("GET /v1/receivers", ({ name }) => `receiver ${name}`),
    get(api, "GET /v1/certificate").then((one) => shown([one], () => "certificate")),
  ]);
  return lists.flat();
}

function apiOfLab(facts: HealthInput, hasLease = true): Api {
  const caller = {
    role: "viewer",
    project: "lab",
    by: "eve",
    account: null,
    session: null,
  } as const;
  const requester = { caller, from: "10.0.0.9", cookie: { set() {}, clear() {} } };
  return apiAt(brickWith(facts, hasLease), { requester });
}

test("no resource of a healthy cluster has a problem", async () => {
  const resources = await resourcesAt(apiAt(brickWith(furnishedInput())));
  assert.deepEqual(
    resources.filter(({ problems }) => problems.length > 0),
    [],
  );
});

for (const [code, [plant, expected]] of Object.entries(plantedProblems)) {
  const hasLease = code !== "no_leader";
  test(`${code} is shown by: ${expected || "the cluster alone"}`, async () => {
    const facts = plant(furnishedInput());
    const api = apiAt(brickWith(facts, hasLease));
    const live = await get(api, "GET /v1/live");
    const told = live.overview.health.problems.flatMap((problem) => [problem, ...problem.effects]);
    assert.ok(
      told.some((problem) => problem.code === code),
      JSON.stringify(told),
    );
    const streamed = [
      ...shown(Object.values(live.bricks), ({ number }) => `brick ${number}`),
      ...shown(Object.values(live.volumes), ({ name }) => `volume ${name}`),
    ];
    // Lists need a leader.
    const resources = hasLease ? await resourcesAt(api) : streamed;
    assert.deepEqual(streamed, resources.slice(0, streamed.length));
    const marked = resources.filter(({ problems }) => problems.some((it) => it.code === code));
    assert.deepEqual(
      marked.map(({ label }) => label).sort(),
      expected.split(", ").filter(Boolean).sort(),
    );
    for (const { what } of resources.flatMap(({ problems }) => problems)) {
      assert.ok(
        told.some((problem) => problem.what === what),
        `the status lacks: ${what}`,
      );
    }
    for (const { name, condition, problems = [] } of Object.values(live.volumes)) {
      const isWarned = problems.some(({ severity }) => severity !== "info");
      assert.ok(condition === "ok" || isWarned, `${name} is ${condition} without a problem`);
    }

    const lab = apiOfLab(facts, hasLease);
    const own = await get(lab, "GET /v1/live");
    const { problems = [] } = own.volumes.disk0!;
    const isOwn = expected.includes("volume disk0");
    assert.equal(
      problems.some((problem) => problem.code === code),
      isOwn,
    );
    for (const problem of problems) assert.equal(problem.what, meaningOf(problem.code));
    if (problems.some(({ severity }) => severity !== "info")) {
      assert.notEqual(own.overview.health.state, "ok");
    }
    if (hasLease) {
      const listed = await get(lab, "GET /v1/volumes/{name}", { name: "disk0" });
      assert.deepEqual(listed.problems ?? [], problems);
    }
  });
}

test("each resource that a GET answers with carries its problems, unless none can concern it", () => {
  const unconcerned = [
    ...[
      "Status",
      "Overview",
      "Live",
      "History",
      "Top",
      "SpaceReport",
      "Event",
      "Job",
      "Protection",
      "MissingBackup",
    ],
    ...["Host", "Session", "User", "ApiToken", "Credential", "AuditEntry", "SnapshotChanges"],
  ];
  const answered = Object.entries(routes)
    .filter(([name]) => name.startsWith("GET "))
    .flatMap(([, route]) => resourceOf(route).id ?? []);
  assert.deepEqual(new Set(answered), new Set([...Object.keys(resourceKinds), ...unconcerned]));
});

/** Adds volumes with a snapshot, schedules and a backup. `reads` counts uses of their fields. */
function largeInput(count: number, reads = { count: 0 }): HealthInput {
  const well = furnishedInput();
  const { state } = well;
  const get = (record: object, field: string | symbol) => {
    reads.count += 1;
    return Reflect.get(record, field);
  };
  const many = <Item extends object>(make: (uuid: string, at: number) => Item) =>
    Array.from({ length: count }, (_, at) => {
      return new Proxy<Item>(make(`${at}`.padStart(32, "f"), at), { get });
    });
  const [noon, own] = [state.snapshots[0]!, state.volumes.other!];
  const volumes = many((uuid, at) => ({ ...own, name: `v${at}`, uuid, branch: 10 + at }));
  const snapshots = many((uuid, at) => {
    const point = { ...noon.volumes[ids.disk0]!, branch: 10 + at };
    return { ...noon, id: uuid, volumes: { [uuid]: point } };
  });
  const scheduled = <Rule extends object>(rules: readonly Rule[]) =>
    rules.concat(many((uuid) => ({ ...rules[0]!, uuids: [uuid] })));
  return withState(well, {
    volumes: { ...state.volumes, ...Object.fromEntries(volumes.map((it) => [it.name, it])) },
    snapshots: [noon, ...snapshots],
    schedules: scheduled(state.schedules),
    backupSchedules: scheduled(state.backupSchedules),
    backedUp: state.backedUp.concat(many((uuid) => ({ ...state.backedUp[0]!, uuid }))),
  });
}

test("with any problem, four times as many volumes take about four times the work", async () => {
  const readsOf = async (plant: (facts: HealthInput) => HealthInput, count: number) => {
    const reads = { count: 0 };
    await get(apiAt(brickWith(plant(largeInput(count, reads)))), "GET /v1/live");
    return reads.count;
  };
  const steep = [];
  for (const [code, [plant]] of Object.entries(plantedProblems)) {
    if ((await readsOf(plant, 80)) > 4.5 * (await readsOf(plant, 20))) steep.push(code);
  }
  assert.deepEqual(steep, []);
});

test("a large cluster does not look for all problems again after each change", async () => {
  const reads = { count: 0 };
  let { state, ...facts } = largeInput(1000, reads);
  const node = brickWith({ state, ...facts });
  Object.assign(node.control, { state: () => state });
  const api = apiAt(node);
  const codesNow = async () =>
    (await get(api, "GET /v1/projects/{name}", { name: "lab" })).problems?.map(({ code }) => code);
  assert.equal(await codesNow(), undefined);
  const first = reads.count;
  state = plantedProblems.quota_near[0]({ state, ...facts }).state;
  await codesNow();
  assert.ok(reads.count - first < first / 4);
  // The page fetches its lists again when the stream has news, so they must not be older.
  await get(api, "GET /v1/live");
  assert.deepEqual(await codesNow(), ["quota_near"]);
  state = plantedProblems.quota_reached[0]({ state, ...facts }).state;
  Object.assign(node.platform.clock, { nowMs: () => 1000 });
  assert.deepEqual(await codesNow(), ["quota_reached"]);
});

test("a problem of thousands of volumes has one text, which does not change with its figures", async () => {
  const large = largeInput(2000);
  const api = apiAt(brickWith(plantedProblems.copies_missing[0](large)));
  const { problems } = await get(api, "GET /v1/volumes/{name}", { name: "v7" });
  assert.equal(problems?.[0]?.what, meaningOf("copies_missing"));
});

test("lists whose problems follow from the cluster state do not wait for a frozen brick", async () => {
  const node = brickWith(furnishedInput());
  Object.assign(node.calls, { request: () => new Promise(() => {}) });
  for (const list of ["projects", "receivers", "schedules", "certificate"] as const) {
    await get(apiAt(node), `GET /v1/${list}`);
  }
});
