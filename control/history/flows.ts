import { z } from "zod";
import { addTo, loadOf, type Sums } from "./traffic-meter.ts";

/** The I/O of one host on one volume. It keeps the names, since both may be gone when asked. */
export interface Flow {
  /** The volume's uuid. */
  readonly volume: string;
  readonly name: string;
  /** Empty outside projects. */
  readonly project: string;
  /** Empty for what END does itself, as for a mirror. */
  readonly host: string;
}

/** Stands for all flows beyond a limit, so that totals stay right. */
const otherFlows: Flow = { volume: "", name: "", project: "", host: "" };

const text = z.string().max(255);
const amount = z.number().min(0);

/** A flow and its totals, as they are stored and sent. */
export const flowRow = z.tuple([text, text, text, text, amount, amount, amount, amount, amount]);
export type FlowRow = z.infer<typeof flowRow>;

export function rowOf([{ volume, name, project, host }, sums]: readonly [Flow, Sums]): FlowRow {
  const { readBytes, writeBytes, reads, writes } = sums;
  const busyMs = Math.round(sums.busyMs * 100) / 100;
  return [volume, name, project, host, readBytes, writeBytes, reads, writes, busyMs];
}

export function flowIn(row: FlowRow): [Flow, Sums] {
  const [volume, name, project, host, readBytes, writeBytes, reads, writes, busyMs] = row;
  return [
    { volume, name, project, host },
    { readBytes, writeBytes, reads, writes, busyMs },
  ];
}

/** Keeps the busiest flows, and adds the rest to `otherFlows`. */
export function busiest(totals: Map<Flow, Sums>, countMax: number): Map<Flow, Sums> {
  if (totals.size <= countMax) return totals;
  const kept = new Map<Flow, Sums>();
  for (const [flow, sums] of [...totals].sort(([, a], [, b]) => loadOf(b) - loadOf(a))) {
    addTo(kept, kept.size < countMax - 1 ? flow : otherFlows, sums);
  }
  return kept;
}

/** Hosts choose their names, so the number of different flows needs a limit. */
export const knownFlowsMax = 16_384;

/** Gives equal flows one object, so that a flow costs each step only a pointer. */
export class FlowTable {
  #flows = new Map<string, Flow>();

  shared(flow: Flow): Flow {
    const key = keyOf(flow);
    if (flow.volume === "" || (this.isFull && !this.#flows.has(key))) return otherFlows;
    return this.#flows.getOrInsert(key, flow);
  }

  get isFull(): boolean {
    return this.#flows.size >= knownFlowsMax;
  }

  keepOnly(flows: ReadonlySet<Flow>): void {
    this.#flows = new Map([...this.#flows].filter(([, flow]) => flows.has(flow)));
  }
}

function keyOf({ volume, name, project, host }: Flow): string {
  return `${volume} ${name} ${project} ${host}`;
}
