import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import type { Machines } from "../harness/real-cluster-io.ts";
import { run, runTool } from "../harness/run-tool-io.ts";
import { requireRoot } from "./loop-disk-io.ts";
import { CannotRun } from "./scenarios.ts";

/** A network namespace for each brick, all on one bridge, whose packets can be dropped. */

const programs: readonly (readonly [string, string])[] = [
  ["/usr/sbin/ip", "iproute2"],
  ["/usr/sbin/nft", "nftables"],
];
/** The addresses are from TEST-NET-2 (RFC 5737), which is divided into subnets of 32. */
const network = "198.51.100";
const subnetAddresses = 32;
const bridgeNumber = 30;

export interface NetworkOptions {
  /** From 0 to 7. Networks that exist at the same time need different subnets. */
  readonly subnet?: number;
  readonly mtu?: number;
}

export class Namespaces implements Machines {
  readonly #numbers: readonly number[];
  readonly #subnet: number;
  readonly #bridge: string;

  static async make(count: number, { subnet = 0, mtu = 1500 }: NetworkOptions = {}) {
    requireRoot("bricks get network namespaces of their own");
    const missing = programs.filter(([path]) => !existsSync(path)).map(([, name]) => name);
    if (missing.length > 0) throw new CannotRun(`apt-get install ${missing.join(" ")}`);
    const made = new Namespaces(count, subnet);
    // Remove the leftovers of a killed run.
    await made.dispose();
    await ip("link", "add", made.#bridge, "type", "bridge");
    await ip("addr", "add", `${made.host(bridgeNumber)}/27`, "dev", made.#bridge);
    await ip("link", "set", made.#bridge, "up");
    for (const number of made.#numbers) await made.#add(number, String(mtu));
    return made;
  }

  private constructor(count: number, subnet: number) {
    this.#numbers = Array.from({ length: count }, (_, at) => at + 1);
    this.#subnet = subnet;
    this.#bridge = this.#nameOf(0);
  }

  host(number: number): string {
    return `${network}.${this.#subnet * subnetAddresses + number}`;
  }

  /** Unlike `ip netns exec`, this shares the mounts, so that a test can unmount a brick's disk. */
  command(number: number): readonly string[] {
    return ["nsenter", `--net=/run/netns/${this.#nameOf(number)}`];
  }

  /** The two ends of the brick's link: one in its namespace, and one on the bridge. */
  linkOf(number: number) {
    const namespace = this.#nameOf(number);
    return { namespace, inside: `${namespace}i`, outside: `${namespace}o` };
  }

  #nameOf(number: number): string {
    return `endiskfail${this.#subnet}${number}`;
  }

  async #add(number: number, mtu: string): Promise<void> {
    const { namespace: name, inside, outside } = this.linkOf(number);
    await ip("netns", "add", name);
    await ip("link", "add", outside, "type", "veth", "peer", "name", inside);
    await ip("link", "set", outside, "master", this.#bridge, "mtu", mtu, "up");
    await ip("link", "set", inside, "netns", name);
    await ip("-n", name, "addr", "add", `${this.host(number)}/27`, "dev", inside);
    // Without this limit, veth passes many packets as one, and a rule would drop them together.
    await ip("-n", name, "link", "set", inside, "mtu", mtu, "gso_max_segs", "1", "up");
    await ip("-n", name, "link", "set", "lo", "up");
  }

  /** Drops all packets of the brick, or only those exchanged with the bricks in `from`. */
  async cut(number: number, from?: readonly number[]): Promise<void> {
    if (from === undefined) return this.disturb(number, "");
    for (const other of from) {
      await this.dropArriving(number, `ip saddr ${this.host(other)}`);
      await this.dropArriving(other, `ip saddr ${this.host(number)}`);
    }
  }

  /** Drops the packets to and from the brick that match this expression of nftables. */
  async disturb(number: number, match: string): Promise<void> {
    await this.dropArriving(number, match);
    for (const other of this.#numbers.filter((brick) => brick !== number)) {
      await this.dropArriving(other, `ip saddr ${this.host(number)} ${match}`);
    }
  }

  /** Packets are dropped at their receiver, because a sender's kernel would report the drop. */
  async dropArriving(number: number, match: string): Promise<void> {
    const chain = `type filter hook input priority 0; iifname != "lo" ${match} drop;`;
    await this.#nft(number, `table inet faults { chain arriving { ${chain} }; }`);
  }

  /** Lets all packets pass again. */
  async heal(): Promise<void> {
    for (const number of this.#numbers) await this.#nft(number, "flush ruleset");
  }

  async #nft(number: number, input: string): Promise<void> {
    const [program, ...args] = [...this.command(number), "/usr/sbin/nft", "-f", "-"];
    const { code, output } = await runTool(program!, args, { input: `${input}\n` });
    assert.equal(code, 0, output);
  }

  /** Removes whichever links and namespaces exist, and the bridge. */
  async dispose(): Promise<void> {
    for (const number of this.#numbers) {
      // Delete the link first: deleting a namespace removes its links only asynchronously.
      await runTool("ip", ["link", "del", this.linkOf(number).outside]);
      await runTool("ip", ["netns", "del", this.#nameOf(number)]);
    }
    await runTool("ip", ["link", "del", this.#bridge]);
  }
}

function ip(...args: readonly string[]): Promise<string> {
  return run("/usr/sbin/ip", ...args);
}
