import { sizeText } from "../../../brick/metrics/size-text.ts";
import { parseAddress } from "../../../brick/rpc/address.ts";
import type { Problem } from "../../../control/api/resources/cluster-resources.ts";
import { unitOf } from "../../linux/brick-units.ts";
import { shellWord } from "../runtime/program-path-io.ts";
import { error, type Finding, ok, warning } from "./findings.ts";

/** Judges whether the bricks of this machine run, and whether they reach the others. */

export interface BrickFacts {
  readonly folder: string;
  readonly number: number;
  readonly isRunning: boolean;
  /** Whether systemd starts it with the machine. */
  readonly isInstalled: boolean;
}

export interface PeerFacts {
  readonly number: number;
  readonly ports: readonly {
    readonly role: "peer" | "API" | "portal";
    readonly address: string;
    /** "open", "timeout" or an errno. */
    readonly answer: string;
  }[];
  /** Absent unless the peer answers small pings. `passes`: it answers those of the full MTU too. */
  readonly path?: { readonly device: string; readonly mtu: number; readonly passes: boolean };
}

export function judgeBrick({ folder, number, isRunning, isInstalled }: BrickFacts): Finding {
  const name = `brick ${number} in ${folder}`;
  if (isRunning) return ok("brick", `${name} runs`);
  const unit = shellWord(unitOf(folder));
  const start = isInstalled
    ? `systemctl restart ${unit}  # if it fails: journalctl -u ${unit}`
    : `endisk brick --data ${shellWord(folder)}`;
  return error("brick", `${name} does not run`, start);
}

export interface CapacityFacts {
  readonly folder: string;
  readonly capacityBytes: number;
  /** The capacity that the next start gives it. */
  readonly nextBytes: number;
  /** What its log takes of the file system now. */
  readonly logBytes: number;
  readonly device: number;
  readonly freeBytes: number;
}

/** Compares the capacities of bricks with their file systems. */
export function judgeCapacities(bricks: readonly CapacityFacts[]): Finding[] {
  return [...Map.groupBy(bricks, ({ device }) => device).values()].flatMap((some) => {
    const sum = (figure: "capacityBytes" | "nextBytes" | "logBytes") =>
      some.reduce((bytes, brick) => bytes + brick[figure], 0);
    const { folder, freeBytes } = some[0]!;
    const [givenBytes, thereBytes] = [sum("capacityBytes"), sum("logBytes") + freeBytes];
    const given = `the capacity of ${some.map((brick) => brick.folder).join(" and ")} is ${sizeText(givenBytes)}`;
    if (givenBytes > thereBytes) {
      const text = `${given}, but the file system has space for ${sizeText(thereBytes)}`;
      return warning(
        "capacity",
        text,
        `df -h ${shellWord(folder)}  # grow it, or lower --capacity`,
      );
    }
    if (sum("nextBytes") === givenBytes) return [];
    const text = `${given}, but the file system has grown: a restart makes it ${sizeText(sum("nextBytes"))}`;
    const units = some.map((brick) => shellWord(unitOf(brick.folder)));
    return warning("capacity", text, `systemctl restart ${units.join(" ")}`);
  });
}

/** A brick's own address, whose name means loopback here, and that stays on loopback. */
export function judgeLoopbackName(number: number, host: string, address: string): Finding {
  const text = `brick ${number} listens at ${host}, which means ${address} here, so no other machine can connect`;
  return warning("network", text, `editor /etc/hosts  # give ${host} this machine's address`);
}

/** What only the other bricks can see: this machine reaches its own addresses in any case. */
export function judgeProblems(problems: readonly Pick<Problem, "code" | "what">[]): Finding[] {
  return problems
    .filter(({ code }) => code === "address_unreachable" || code === "network_faulty")
    .map(({ what }) => error("network", what, "endisk status  # says what to check"));
}

export function judgePeer({ number, ports, path }: PeerFacts): Finding {
  const closed = ports.filter(({ answer }) => answer !== "open");
  if (closed.length > 0) {
    const list = closed.map(({ role, address, answer }) => `${role} ${address} (${answer})`);
    const text = `brick ${number} does not answer at ${list.join(", ")}`;
    if (closed.length === ports.length && closed.every(({ answer }) => answer !== "timeout")) {
      return error("network", text, "endisk doctor  # on that brick's machine");
    }
    const numbers = closed.map(({ address }) => parseAddress(address).port).join(",");
    // Hosts may have a network of their own, which the bricks need not reach.
    const finding = closed.every(({ role }) => role === "portal") ? warning : error;
    return finding(
      "network",
      text,
      `ufw allow ${numbers}/tcp  # there, or the like in its firewall`,
    );
  }
  if (path?.passes === false) {
    const text = `packets of ${path.mtu} bytes, the MTU of ${path.device}, do not reach brick ${number}`;
    const remedy = `ip link set ${path.device} mtu ${path.mtu > 1500 ? 1500 : 1280}  # or raise it on the whole path`;
    return error("network", text, remedy);
  }
  const mtu = path === undefined ? "" : `, and packets of ${path.mtu} bytes pass`;
  return ok("network", `brick ${number} answers at ${ports.length} ports${mtu}`);
}
