import { generateKeyPairSync } from "node:crypto";
import { memoryIdentity } from "../../../brick/backup/worker/testing/memory-worker.ts";
import { MiB } from "../../../brick/sizes.ts";
import type { RouteName } from "../../../control/api/client/api-call.ts";
import { selfSignedCertificate } from "../../../control/api/self-signed.ts";
import { type Operator, password } from "./operator.ts";

/**
 * Example requests for every route of the API. Each example first creates the resources that it
 * refers to, so that all requests can be sent at the same time.
 */

type Fields = (has: Operator) => Promise<object>;

const none: Fields = async () => ({});
const sizeBytes = 32 * MiB;
const keep = { daily: 7 };
const untilMs = (has: Operator) => has.wallMs() + 86_400_000;
const until = (has: Operator) => new Date(untilMs(has)).toISOString();

const ofVolume =
  (more: object = {}): Fields =>
  async (has) => ({ name: await has.volume(), ...more });
const ofRepository =
  (more: object = {}): Fields =>
  async (has) => ({ name: await has.repository(), ...more });
const ofBrick =
  (more: object = {}): Fields =>
  async (has) => ({ number: has.absent, ...more });
const ofMirror =
  (more: object = {}): Fields =>
  async (has) => ({ name: await has.mirror(), ...more });
const ofSnapshot: Fields = (has) => has.snapshot();
const ofHost: Fields = async (has) => ({ name: await has.host() });
const ofProject: Fields = async (has) => ({ name: await has.project() });
const ofBackup: Fields = (has) => has.backup();
const newVolume: Fields = async (has) => ({
  name: has.name(),
  sizeBytes,
  copies: 2,
  encrypt: true,
});
const shrink = ofVolume({ sizeBytes: sizeBytes / 2, shrink: true, force: false });
const rename: Fields = async (has) => ({ name: await has.volume(), to: has.name(), force: false });
const pin: Fields = async (has) => ({ name: await has.volume(), brick: has.absent });
const destroy: Fields = async (has) => ({ name: await has.volume(true), force: false, now: true });
const newSnapshot: Fields = async (has) => {
  return { id: has.id(), name: "now", volumes: [await has.volume(), await has.volume()] };
};
const schedule: Fields = async (has) => ({ volumes: [await has.volume()], keep });
const newBackup: Fields = async (has) => {
  return { volumes: [await has.volume()], repository: await has.repository() };
};
const newMount = async (has: Operator) => {
  const { name, volume } = await has.snapshot();
  return { volume, snapshot: name };
};
const ofMount: Fields = async (has) => {
  return { id: (await has.order("POST /v1/mounts", await newMount(has))).id };
};
const newReceiver = (has: Operator) =>
  ({ name: has.name(), kind: "json", url: "https://example.org/hook", afterSeconds: 60 }) as const;
const ofReceiver: Fields = async (has) => {
  return { name: (await has.order("POST /v1/receivers", newReceiver(has))).name };
};

const table: Readonly<Record<RouteName, Fields | Fields[]>> = {
  "GET /v1/status": none,
  "GET /v1/jobs": none,
  "GET /v1/jobs/{id}": async (has) => {
    const id = has.id();
    await has.order("POST /v1/repositories/{name}/prune", { name: await has.repository(), id });
    return { id };
  },
  "GET /v1/date": none,
  "GET /v1/scrape-targets": none,
  "GET /v1/traces": none,
  "GET /v1/overview": none,
  "GET /v1/live": none,
  "GET /v1/history": none,
  "GET /v1/top": none,
  "GET /v1/events": async () => ({ after: "1", limit: 10, internal: true }),
  "GET /v1/settings": async () => ({}),
  "POST /v1/settings": async () => ({ backgroundPercent: 20 }),
  "POST /v1/rebalance": async () => ({ mode: "idle" }),
  "GET /v1/volumes": none,
  "GET /v1/codes": async () => ({ uptime: 0.999 }),
  "POST /v1/volumes": newVolume,
  "GET /v1/volumes/{name}": ofVolume(),
  "GET /v1/volumes/{name}/history": ofVolume(),
  "GET /v1/volumes/{name}/portals": ofVolume(),
  "POST /v1/volumes/{name}/resize": shrink,
  "POST /v1/volumes/{name}/rename": rename,
  "POST /v1/volumes/{name}/set": ofVolume({ copies: 1 }),
  "POST /v1/volumes/{name}/pin": pin,
  "POST /v1/volumes/{name}/limit": ofVolume({ iops: 2000 }),
  "POST /v1/volumes/{name}/label": ofVolume({ set: { team: "web" }, remove: ["old"] }),
  "POST /v1/volumes/{name}/delete": [ofVolume(), destroy],
  "GET /v1/deleted-volumes": none,
  "POST /v1/deleted-volumes/{volume}/restore": async (has) => ({
    volume: await has.deletedVolume(),
  }),
  "POST /v1/deleted-volumes/{volume}/destroy": async (has) => ({
    volume: await has.deletedVolume(),
  }),
  "POST /v1/volumes/{name}/allow": [
    ofVolume({ to: "everyone" }),
    ofVolume({ to: "loopback" }),
    async (has) => ({ name: await has.volume(), to: await has.host(), lun: 1 }),
  ],
  "POST /v1/volumes/{name}/attach-tokens": ofVolume({ minutes: 1 }),
  "POST /v1/volumes/{name}/deny": (has) => has.access(),
  "POST /v1/volumes/{name}/forget-host": async (has) => {
    const { name, to: host } = await has.access();
    return { name, host };
  },
  "GET /v1/snapshots": none,
  "POST /v1/snapshots": newSnapshot,
  "GET /v1/snapshots/{name}": ofSnapshot,
  "POST /v1/snapshots/{name}/digests": ofSnapshot,
  "POST /v1/snapshots/{name}/delete": ofSnapshot,
  "GET /v1/space": none,
  "POST /v1/snapshots/delete": async (has) => {
    const { name, ...choice } = await has.snapshot();
    return { ...choice, names: [name] };
  },
  "POST /v1/snapshots/{name}/lock": async (has) => ({
    ...(await has.snapshot()),
    until: until(has),
  }),
  "GET /v1/snapshots/{name}/changes": ofSnapshot,
  "GET /v1/snapshots/{name}/data": async (has) => ({
    ...(await has.snapshot()),
    offset: 0,
    length: MiB,
  }),
  "GET /v1/schedules": none,
  "POST /v1/schedules": schedule,
  "GET /v1/journals": none,
  "POST /v1/volumes/{name}/journal": ofVolume({ windowSeconds: 3600, everySeconds: 10 }),
  "POST /v1/volumes/{name}/retention": ofVolume({ keep, journal: { windowSeconds: 3600 } }),
  "POST /v1/volumes/{name}/clone": [
    async (has) => {
      const { name, volume } = await has.snapshot();
      return { name: volume, as: has.name(), snapshot: name, readOnly: false, uuid: has.id() };
    },
    async (has) => ({
      ...{ name: await has.volume(), as: has.name(), sizeBytes: 2 * sizeBytes, copies: 2 },
      ...{ limits: { iops: 2000 }, labels: { team: "web" } },
    }),
  ],
  "POST /v1/volumes/{name}/rollback": async (has) => {
    const { name, volume } = await has.snapshot();
    return { name: volume, snapshot: name, id: has.id() };
  },
  "GET /v1/repositories": none,
  "POST /v1/repositories": async (has) => ({
    ...has.newRepository(),
    ...{ endpoint: "", region: "", accessKeyId: "", secretAccessKey: "" },
    ...{ encrypt: true, bytesPerSecondMax: 100 * MiB, id: has.id() },
  }),
  "GET /v1/repositories/{name}/recovery-file": ofRepository(),
  "POST /v1/repositories/{name}/confirm": ofRepository({ key: memoryIdentity }),
  "POST /v1/repositories/{name}/test": ofRepository(),
  "POST /v1/repositories/{name}/forget": ofRepository(),
  "POST /v1/repositories/{name}/prune": [ofRepository(), ofRepository({ now: true })],
  "POST /v1/repositories/{name}/verify": ofRepository({ share: 1 }),
  "GET /v1/backup-status": none,
  "GET /v1/backup-status/missing": none,
  "GET /v1/backups": async (has) => ({ repository: await has.repository() }),
  "GET /v1/backups/find": async (has) => {
    const { repository, backup } = await has.backup();
    return { repository, name: backup };
  },
  "POST /v1/mounts": newMount,
  "GET /v1/mounts/{id}/data": async (has) => ({ ...(await ofMount(has)), offset: 0, length: MiB }),
  "POST /v1/mounts/{id}/renew": ofMount,
  "POST /v1/mounts/{id}/end": ofMount,
  "GET /v1/backups/unrestored": async () => ({ claim: "shop/db" }),
  "POST /v1/backups": newBackup,
  "POST /v1/backups/accept-loss": async (has) => ({ volume: await has.volume() }),
  "POST /v1/backups/cancel": newBackup,
  "POST /v1/backups/{backup}/restore": async (has) => ({
    ...(await has.backup()),
    as: has.name(),
  }),
  "POST /v1/backups/{backup}/lock": async (has) => ({
    ...(await has.backup()),
    until: until(has),
  }),
  "POST /v1/backups/{backup}/delete": ofBackup,
  "GET /v1/backup-schedules": none,
  "POST /v1/backup-schedules": async (has) => ({
    ...(await newBackup(has)),
    everySeconds: 86_400,
    keep,
  }),
  "POST /v1/site-tokens": async (has) => ({ name: has.name(), minutes: 10 }),
  "POST /v1/sites": async (has) => ({ name: has.name(), token: await has.siteToken() }),
  "GET /v1/sites": none,
  "POST /v1/sites/{name}/set": async (has) => ({
    ...{ name: await has.site(), to: has.name() },
    ...{ addresses: ["10.9.0.1:3290"], quotaBytes: sizeBytes, mayTakeOver: false },
  }),
  "POST /v1/sites/{name}/offer": async (has) => ({
    name: await has.site(),
    volumes: [await has.volume()],
  }),
  "POST /v1/sites/{name}/remove": async (has) => ({ name: await has.site() }),
  "GET /v1/mirrors": none,
  "POST /v1/mirrors": async (has) => ({
    ...(await has.newMirror()),
    ...{ everySeconds: 600, id: has.id() },
  }),
  "GET /v1/mirrors/{name}": ofMirror(),
  "POST /v1/mirrors/{name}/set": ofMirror({
    ...{ mode: "network-sync", bytesPerSecondMax: 20 * MiB, timeoutSeconds: 5, rpoSeconds: 90 },
    ...{ fec: { dataPackets: 8, repairPackets: 2 }, compareAll: true },
  }),
  "POST /v1/mirrors/{name}/failover": async (has) => ({
    name: await has.secondaryMirror(),
    force: true,
  }),
  "POST /v1/mirrors/{name}/demote": ofMirror(),
  "POST /v1/mirrors/{name}/delete": ofMirror({ force: false }),
  "GET /v1/bricks": none,
  "GET /v1/bricks/{number}": ofBrick(),
  "GET /v1/bricks/{number}/can-stop": ofBrick({ machine: true }),
  "POST /v1/bricks/{number}/use": ofBrick(),
  "POST /v1/bricks/{number}/drain": ofBrick(),
  "POST /v1/bricks/{number}/remove": ofBrick({ lost: true }),
  "POST /v1/bricks/{number}/upgrade": ofBrick(),
  // The brick has booted since, so this restarts nothing.
  "POST /v1/bricks/{number}/restart": ofBrick({ boot: 0 }),
  "POST /v1/upgrade/finish": none,
  "POST /v1/force-quorum": async (has) => ({ lost: [has.absent], acceptLoss: true }),
  "POST /v1/join-tokens": async () => ({ minutes: 1 }),
  "GET /v1/secret": none,
  "GET /v1/secret/recovery-key": none,
  "POST /v1/secret/rotate": async (has) => ({ without: [has.absent] }),
  "GET /v1/hosts": none,
  "GET /v1/hosts/{name}": ofHost,
  "POST /v1/hosts": async (has) => ({ name: has.hostName(), chap: { user: has.name() } }),
  "POST /v1/hosts/{name}/remove": ofHost,
  "POST /v1/hosts/{name}/move": async (has) => ({
    ...(await ofHost(has)),
    project: await has.project(),
  }),
  "POST /v1/volumes/{name}/move": async (has) => ({
    name: await has.volume(),
    project: await has.project(),
  }),
  "GET /v1/projects": none,
  "POST /v1/projects": async (has) => ({ name: has.name(), volumesMax: 10 }),
  "GET /v1/projects/{name}": ofProject,
  "POST /v1/projects/{name}/set": async (has) => ({ ...(await ofProject(has)), snapshotsMax: 5 }),
  "POST /v1/projects/{name}/delete": ofProject,
  "POST /v1/discovery-chap": none,
  "POST /v1/discovery-chap/clear": none,
  "GET /v1/session": none,
  "POST /v1/session/first": async (has) => ({ code: await has.loginCode(), name: "eve", password }),
  "POST /v1/session": async () => ({ name: "eve", password }),
  "POST /v1/session/password": async () => ({ password, newPassword: password }),
  "POST /v1/session/end": none,
  "GET /v1/users": none,
  "POST /v1/users/{name}/set": async () => ({ name: "eve", role: "operator" }),
  "POST /v1/users/{name}/remove": async () => ({ name: "eve" }),
  "POST /v1/login-links": none,
  "GET /v1/api-tokens": none,
  "POST /v1/api-tokens": async (has) => ({ name: has.name() }),
  "POST /v1/api-tokens/{name}/bind": async (has) => ({
    name: await has.apiToken(),
    client: "d".repeat(32),
  }),
  "POST /v1/api-tokens/{name}/remove": async (has) => ({ name: await has.apiToken() }),
  "GET /v1/credentials": none,
  "POST /v1/credentials/{id}/revoke": async (has) => ({ id: await has.credential() }),
  "GET /v1/audit": async () => ({ since: "2026-01-01T00:00:00Z", limit: 10, newestFirst: true }),
  "GET /v1/receivers": none,
  "POST /v1/receivers": async (has) => newReceiver(has),
  "POST /v1/receivers/{name}/test": ofReceiver,
  "POST /v1/receivers/{name}/remove": ofReceiver,
  "GET /v1/certificate": async (has) => {
    await has.order("POST /v1/certificate/make", {});
    return {};
  },
  "POST /v1/certificate/make": async () => ({ names: ["::1"] }),
  "POST /v1/certificate": async (has) => {
    const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
    const about = { names: ["storage.example"], serial: Buffer.alloc(16, 1) };
    const chain = selfSignedCertificate({ keys, ...about, fromMs: 0, untilMs: untilMs(has) });
    return { chain, key: keys.privateKey.export({ type: "pkcs8", format: "pem" }) };
  },
};

/** How many other sites the examples of all routes use up (`beginOperating`). */
export const exampleSites = 5;

export interface Example {
  readonly route: RouteName;
  readonly fields: object;
}

export const routeNames = Object.keys(table) as RouteName[];

/** Creates the resources for the examples of these routes, and returns the requests. */
export function examplesOf(operator: Operator, routes: readonly RouteName[]): Promise<Example[]> {
  const examples = routes.flatMap((route) =>
    [table[route]].flat().map(async (fieldsOf) => ({ route, fields: await fieldsOf(operator) })),
  );
  return Promise.all(examples);
}

/** Each of these routes depends on the previous one. Most hash a password on a real thread. */
export const signInRoutes: readonly RouteName[] = [
  "POST /v1/session/first",
  "POST /v1/session",
  "POST /v1/session/password",
  "POST /v1/session/end",
  "POST /v1/users/{name}/set",
  "POST /v1/users/{name}/remove",
];

/** These must run in order, after all others: a drain or a removal changes the whole cluster. */
export const orderedRoutes: readonly RouteName[] = [
  ...signInRoutes,
  "POST /v1/secret/rotate",
  "POST /v1/bricks/{number}/drain",
  "POST /v1/bricks/{number}/remove",
];

/** force-quorum is left out, because a cluster with a quorum refuses it (force-quorum.test.ts). */
export const independentRoutes = routeNames.filter(
  (route) => !orderedRoutes.includes(route) && route !== "POST /v1/force-quorum",
);
