import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import {
  type Pairing,
  type SiteConnection,
  type SiteNetwork,
  siteMessageBytesMax,
  siteQueueBytesMax,
  siteSilenceMsMax,
} from "../../platform/site-network.ts";

/** The tests that the real and the simulated network between sites must both pass. */

export interface SiteScene {
  /** Its port is closed. */
  readonly near: SiteNetwork;
  readonly far: SiteNetwork;
  /** An address at which nothing listens. */
  readonly nowhere: string;
  until(holds: () => boolean): Promise<void>;
  run(durationMs: number): Promise<void>;
  /** From now on, nothing gets from one site to the other. */
  cut(): void;
}

export const pairing: Pairing = { id: "1".repeat(32), secret: Buffer.alloc(32, 1), side: 2 };
const otherPairing: Pairing = { id: "2".repeat(32), secret: Buffer.alloc(32, 2), side: 2 };

/** Notes all that a connection's handlers get. */
export function heardAt(connection: SiteConnection) {
  const heard = { types: [] as number[], bodies: [] as Buffer[], closed: [] as string[] };
  connection.handle({
    message: (type, body) => {
      heard.types.push(type);
      heard.bodies.push(body);
    },
    closed: (why) => heard.closed.push(why),
  });
  return heard;
}

/** Lets `far` accept both pairings, and returns a way to connect to it. */
export function listening(scene: SiteScene) {
  const pairings = [otherPairing, pairing].map((ours): Pairing => ({ ...ours, side: 1 }));
  const accepted: { connection: SiteConnection; id: string }[] = [];
  scene.far.listen(
    () => pairings,
    (connection, { id }) => accepted.push({ connection, id }),
  );
  const dial = async (proving = pairing, address = scene.far.address!) => {
    let isSettled = false;
    const dialing = scene.near.dial(address, proving);
    dialing.catch(() => {}).then(() => (isSettled = true));
    await scene.until(() => isSettled);
    return dialing;
  };
  const connect = async (proving = pairing) => {
    const at = accepted.length;
    const dialer = await dial(proving);
    await scene.until(() => accepted.length > at);
    return { dialer, accepter: accepted[at]!.connection, id: accepted[at]!.id };
  };
  return { pairings, accepted, dial, connect };
}

type Check = (scene: SiteScene & ReturnType<typeof listening>) => Promise<void>;

const checks: Readonly<Record<string, Check>> = {
  "a connection is accepted under the pairing that it has proved": async ({ connect }) => {
    for (const proving of [pairing, otherPairing])
      assert.equal((await connect(proving)).id, proving.id);
  },

  "a wrong secret, id or side is refused, and so is a pairing that has ended": async (scene) => {
    const { dial, pairings, accepted } = scene;
    for (const wrong of [
      { secret: Buffer.alloc(32) },
      { id: otherPairing.id },
      { side: 1 as const },
    ]) {
      await assert.rejects(dial({ ...pairing, ...wrong }), /does not know this pairing/);
    }
    pairings.pop();
    await assert.rejects(dial(), /does not know this pairing/);
    await assert.rejects(
      dial(pairing, scene.nowhere),
      new RegExp(`cannot connect to ${scene.nowhere}`),
    );
    assert.equal(accepted.length, 0);
  },

  "messages of every size arrive whole and in order, in both directions": async ({
    connect,
    until,
  }) => {
    const { dialer, accepter } = await connect();
    const sizes = [0, 1, 2049, 65_535, 65_536, siteMessageBytesMax, 5, siteMessageBytesMax, 0];
    const bodies = sizes.map((size, at) => Buffer.alloc(size, `body ${at}`));
    for (const [from, to] of [
      [dialer, accepter],
      [accepter, dialer],
    ] as const) {
      const heard = heardAt(to);
      for (const [at, body] of bodies.entries())
        from.send(255 - at, [body.subarray(0, 3), body.subarray(3)]);
      await until(() => heard.bodies.length === bodies.length);
      assert.deepEqual(
        heard.types,
        sizes.map((_, at) => 255 - at),
      );
      assert.ok(heard.bodies.every((body, at) => body.equals(bodies[at]!)));
    }
  },

  "messages and the close wait for the first handlers, and none runs after `close`": async (
    scene,
  ) => {
    const { dialer, accepter } = await scene.connect();
    const atDialer = heardAt(dialer);
    for (const type of [1, 2]) dialer.send(type, []);
    accepter.send(7, []);
    dialer.close();
    dialer.send(3, []);
    await scene.run(300);
    const heard = heardAt(accepter);
    await scene.until(() => heard.closed.length > 0);
    assert.deepEqual([heard.types, heard.closed.length], [[1, 2], 1]);
    assert.deepEqual([atDialer.types, atDialer.closed], [[], []]);
  },

  "an idle connection stays open, and a silent one is closed at both ends": async (scene) => {
    const { dialer, accepter } = await scene.connect();
    const ends = [heardAt(dialer), heardAt(accepter)];
    await scene.run(siteSilenceMsMax + 1200);
    assert.deepEqual(
      ends.flatMap(({ closed }) => closed),
      [],
    );
    scene.cut();
    await scene.until(() => ends.every(({ closed }) => closed.length > 0));
    for (const { closed } of ends) assert.match(closed.join(), /^[^,]*silent[^,]*$/);
  },

  "a connection is closed when too much is queued for it": async (scene) => {
    const { dialer } = await scene.connect();
    const heard = heardAt(dialer);
    const body = Buffer.alloc(siteMessageBytesMax);
    scene.cut();
    for (let bytes = 0; bytes < 1.5 * siteQueueBytesMax; bytes += body.length)
      dialer.send(1, [body]);
    assert.equal(heard.closed.length, 0, "no handler runs inside `send`");
    await scene.until(() => heard.closed.length > 0);
    assert.match(heard.closed[0]!, /reads too slowly/);
  },

  "a brick without a port sends packets, and learns when each has left": async (scene) => {
    const { near, far } = scene;
    const [received, taken] = [[] as string[], [] as boolean[]];
    far.onPacket((packet) => received.push(String(packet)));
    const texts = ["a", "b".repeat(1400), "c"];
    for (const text of texts)
      near.sendPacket(far.address!, Buffer.from(text), (is) => taken.push(is));
    assert.equal(taken.length, 0, "no callback runs inside `sendPacket`");
    await scene.until(() => received.length === 3 && taken.length === 3);
    assert.deepEqual([received.sort(), taken], [texts, [true, true, true]]);
    assert.deepEqual([near.address, near.receiveBufferBytes], [null, 0]);
    assert.ok(far.receiveBufferBytes > 0);
  },
};

export function testSiteNetwork(
  name: string,
  begin: (context: TestContext) => Promise<SiteScene>,
): void {
  for (const [behaviour, check] of Object.entries(checks)) {
    test(`${name}: ${behaviour}`, async (context) => {
      const scene = await begin(context);
      await check({ ...scene, ...listening(scene) });
    });
  }
}
