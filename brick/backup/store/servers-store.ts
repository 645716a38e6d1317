import { totalBytes } from "../../memory/parts.ts";
import type { Clock } from "../../platform/platform.ts";
import { askAlone, askServers, type ServerAnswer } from "./ask-servers.ts";
import {
  type BackupStore,
  DamagedObjectError,
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
  type StoreFault,
} from "./backup-store.ts";
import {
  type CodeName,
  codeOf,
  countPuts,
  cutObject,
  decodeFragmentHeader,
  encodeFragmentHeader,
  type FragmentHeader,
  fragmentHeaderBytes,
  isSamePut,
  memberBytesOf,
  memberOf,
  type PutHeader,
  putIdBytes,
} from "./fragment.ts";
import { requireObjectName } from "./object-name.ts";
import { rangeWithin } from "./object-range.ts";
import { RangeLog } from "./range-log.ts";
import { ServerLink } from "./server-link.ts";
import { type Fragment, listServers } from "./server-lists.ts";
import { requireCode, ServerPlacement, writeQuorum } from "./server-placement.ts";
import { agreeOnServers } from "./servers-in-use.ts";
import { type PutMembers, type TendedServers, tendServers } from "./servers-upkeep.ts";

/**
 * A repository on backup servers, which are other people's machines and may be down at any time.
 * Each object is erasure-coded into k + m fragments on different servers, and any k restore it.
 *
 * A put or deletion needs a quorum of three quarters of the object's servers. So an object found on
 * at most a quarter of them was deleted or never committed.
 *
 * A fragment that is not authentic counts as missing, and its server is reported (fragment.ts).
 *
 * Adding servers changes the placement of some objects. They are read from their old servers until
 * the daily upkeep has moved them.
 */

export interface ServersOptions {
  readonly name: string;
  readonly links: readonly ServerLink[];
  readonly code: CodeName;
  /** Authenticates the headers of fragments. */
  readonly key: Buffer;
  readonly clock: Clock;
  readonly clusterId?: string | undefined;
  random(bytes: number): Buffer;
}

/** A fragment's header and all or part of its payload. Null if the server has no fragment. */
type Member = { readonly header: FragmentHeader; readonly bytes: Buffer } | null;

/** Which server holds which fragment of an object. Late answers are still appended. */
interface Shape {
  readonly put: PutHeader;
  readonly answers: readonly ServerAnswer<Member>[];
}

/** How many objects' fragment locations are cached. A restore reads many ranges per object. */
const shapesMax = 1000;
/** After this long, a claim that a slow server holds up goes on in the background. */
const claimMsMax = 5000;
const headRange = { fromBytes: 0, lengthBytes: fragmentHeaderBytes };

export class ServersStore implements BackupStore, TendedServers {
  readonly address: string;
  readonly isInFragments = true;
  readonly links: readonly ServerLink[];
  readonly key: Buffer;
  readonly #code: CodeName;
  readonly #clock: Clock;
  readonly #clusterId: string | undefined;
  readonly #random: (bytes: number) => Buffer;
  readonly #placement: ServerPlacement<ServerLink>;
  readonly #serverCount: number;
  readonly #shapes = new Map<string, Shape>();
  readonly #ranges = new RangeLog();

  constructor({ name, links, code, key, clock, clusterId, random }: ServersOptions) {
    requireCode(code, links.length);
    this.address = `servers:${name}`;
    this.links = links;
    this.key = key;
    this.#code = code;
    this.#clock = clock;
    this.#clusterId = clusterId;
    this.#random = random;
    this.#serverCount = code.dataCount + code.parityCount;
    this.#placement = new ServerPlacement(links, this.#serverCount);
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    this.#shapes.delete(name);
    const members = cutObject(codeOf(this.#code), parts);
    const put: PutHeader = {
      ...this.#code,
      sizeBytes: totalBytes(parts),
      storedMs: this.#clock.wallMs(),
      putId: this.#random(putIdBytes),
    };
    await this.#change(this.serversOf(name), (link, index) =>
      this.putMember(link, name, put, index, members[index]!),
    );
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    requireObjectName(name);
    if (range !== undefined) return this.#getRange(name, range);
    const found = await this.#find(name);
    if (found === null) return null;
    const { put, answers } = found;
    const data = codeOf(put).restore(arrange(put, membersOf(answers)));
    this.#ranges.check(name, put, data);
    return { bytes: Buffer.concat(data, put.sizeBytes), sizeBytes: put.sizeBytes };
  }

  async *list(prefix: string): AsyncIterable<StoredObject> {
    const away = new Set<ServerLink>();
    const refusals = new Set<string>();
    const hurry = {
      clock: this.#clock,
      awayMax: this.#serverCount - writeQuorum(this.#serverCount),
    };
    for await (const { name, fragments } of listServers(
      this.links,
      { key: this.key, prefix, hurry, refusals },
      away,
    )) {
      this.#requireMost(away, refusals);
      const put = this.existing(name, fragments, away);
      if (put !== null) yield { name, sizeBytes: put.sizeBytes, storedMs: timeOf(put, fragments) };
    }
    this.#requireMost(away, refusals);
  }

  async remove(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    for (const name of names) requireObjectName(name);
    for (const name of names) this.#shapes.delete(name);
    // Once this many servers have deleted it, too few fragments remain to resurrect the object.
    const needed = this.links.length - this.#readQuorum + 1;
    const ownOf = (name: string, calls: readonly Promise<void>[]) =>
      this.serversOf(name).map((link) => calls[this.links.indexOf(link)]!);
    // Delete on all backup servers, since the object may still be at its old placement.
    await this.#change(
      this.links,
      (link) => link.call((server) => server.remove(names)),
      (calls) =>
        Promise.all([
          this.#awaitQuorum(calls, needed),
          ...names.map((name) => this.#awaitQuorum(ownOf(name, calls))),
        ]),
    );
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    const lock = (link: ServerLink) => link.call((server) => server.lock(name, untilMs));
    await this.#change(this.serversOf(name), lock);
  }

  /** Ignores the servers that are down, since a write needs only most of them. */
  async anyContent(): Promise<string | null> {
    const found = await Promise.all(
      this.links.map(async (link) => {
        const first = await link.call(() => link.objects("", 0).next()).catch(storeErrorOrThrow);
        return first instanceof StoreError || first.done
          ? []
          : [`${first.value.name} on ${link.name}`];
      }),
    );
    return found.flat()[0] ?? null;
  }

  async claim(isBackup: boolean): Promise<void> {
    const late = Promise.withResolvers<void>();
    const timer = this.#clock.after(claimMsMax, late.resolve);
    const claimed = this.requireWhole(isBackup).catch(storeErrorOrThrow);
    await Promise.race([claimed, late.promise]).finally(() => timer.cancel());
  }

  requireWhole(isBackup = false): Promise<void> {
    const user = { clusterId: this.#clusterId, isBackup };
    return agreeOnServers(this.links, this.key, this.#clock.wallMs(), user);
  }

  /** Daily upkeep: finds and repairs the fragments that servers have missed or lost. */
  async tend(): Promise<void> {
    await this.requireWhole();
    await tendServers(this, this.#clock.wallMs(), this.#random);
  }

  /** Reads the fragments of the newest version that these servers can decode. Null if none. */
  async readMembers(name: string, links: readonly ServerLink[]): Promise<PutMembers | null> {
    const found = this.#membersOf(name, await this.#ask(name, links));
    const put = this.#currentPut(headersOf(found), 0);
    return put && { put, members: arrange(put, found) };
  }

  /** The object's servers. A put stores fragment i on the i-th server. */
  serversOf(name: string): ServerLink[] {
    return this.#placement.serversOf(name);
  }

  putMember(
    link: ServerLink,
    name: string,
    put: PutHeader,
    index: number,
    member: Buffer,
  ): Promise<void> {
    const parts = [encodeFragmentHeader({ key: this.key, name }, put, index, member), member];
    return link.call((server) => server.put(name, parts));
  }

  /** The object's newest version with enough fragments left. Null if it does not exist. */
  existing(
    name: string,
    fragments: readonly Fragment[],
    away: ReadonlySet<ServerLink>,
  ): PutHeader | null {
    const holders = fragments.map(({ link }) => link);
    const unknown = this.#countUnknown(name, holders, away);
    if (this.#isGone(fragments.length, unknown)) return null;
    return this.#currentPut(headersOf(fragments), unknown);
  }

  /**
   * Counts the unreachable servers that may hold a fragment. Normally only the servers assigned to
   * the object count. All count if the object may still await rebalancing: if an unassigned server
   * has a fragment, or if the servers with fragments plus the unreachable ones make a write quorum.
   */
  #countUnknown(
    name: string,
    holders: readonly ServerLink[],
    away: ReadonlySet<ServerLink>,
  ): number {
    const own = this.serversOf(name);
    const mayBeElsewhere =
      holders.length + away.size >= writeQuorum(this.#serverCount) ||
      holders.some((link) => !own.includes(link));
    return mayBeElsewhere ? away.size : own.filter((link) => away.has(link)).length;
  }

  /**
   * Chooses the object's current version. Writers' clocks may differ, so a version on only a
   * quarter of the servers loses even if it looks newer. Null if no version has enough fragments.
   */
  #currentPut(headers: readonly FragmentHeader[], unknown: number): PutHeader | null {
    const puts = countPuts(headers);
    const current =
      puts.find(({ count }) => count >= this.#readQuorum) ??
      puts.find(({ count, put }) => count + unknown >= put.dataCount);
    return current?.put ?? null;
  }

  /** The read quorum: enough fragments of one version to decode it and prove it current. */
  get #readQuorum(): number {
    return Math.max(this.#code.dataCount, this.#serverCount - writeQuorum(this.#serverCount) + 1);
  }

  /** Whether an object counts as deleted, if `present` servers have it and `unknown` are down. */
  #isGone(present: number, unknown: number): boolean {
    return present + unknown <= this.#serverCount - writeQuorum(this.#serverCount);
  }

  /** Fails if so many servers are down that a listing could miss objects. */
  #requireMost(away: ReadonlySet<ServerLink>, [refusal]: ReadonlySet<string>): void {
    if (away.size < writeQuorum(this.#serverCount)) return;
    const why = refusal === undefined ? "do not answer" : `cannot be listed: ${refusal}`;
    const text = `${away.size} of ${this.links.length} backup servers ${why}`;
    throw new StoreError("unreachable", `${this.address}: ${text}`);
  }

  /** Sends a change to these servers, and waits until `enough` of them have made it. */
  async #change(
    links: readonly ServerLink[],
    send: (link: ServerLink, index: number) => Promise<void>,
    enough = (calls: readonly Promise<void>[]): Promise<unknown> => this.#awaitQuorum(calls),
  ): Promise<void> {
    const ended = Promise.withResolvers<void>();
    const calls = links.map((link, index) => link.inTurn(ended.promise, () => send(link, index)));
    await enough(calls).finally(ended.resolve);
  }

  /** Resolves once `needed` calls have succeeded. The other calls continue in the background. */
  #awaitQuorum(calls: readonly Promise<void>[], needed = writeQuorum(calls.length)): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const failures: StoreError[] = [];
    let done = 0;
    for (const call of calls) {
      call.then(
        () => {
          done += 1;
          if (done === needed) resolve();
        },
        (error) => {
          if (!(error instanceof StoreError)) return reject(error);
          failures.push(error);
          if (failures.length <= calls.length - needed) return;
          reject(this.#faultOf(failures, `${needed} of ${calls.length}`));
        },
      );
    }
    return promise;
  }

  #faultOf(failures: readonly StoreError[], needed: string): StoreError {
    const rank = ({ fault }: StoreError) => faultsByWeight.indexOf(fault);
    const [worst] = failures.toSorted((a, b) => rank(a) - rank(b));
    const text = `${needed} backup servers are needed, and ${failures.length} failed`;
    return new StoreError(worst!.fault, `${this.address}: ${text}: ${worst!.message}`);
  }

  // Reading.

  /**
   * Reads whole fragments, or only their headers, until it has a read quorum. Earlier answers in
   * `known` count towards the quorum.
   */
  #ask(
    name: string,
    links: readonly ServerLink[],
    range?: ObjectRange,
    known: readonly ServerAnswer<Member>[] = [],
  ): Promise<readonly ServerAnswer<Member>[]> {
    const ask = (link: ServerLink): Promise<Member> =>
      link.read(async (server) => {
        const found = await server.get(name, range);
        if (found === null) return null;
        const header = decodeFragmentHeader({ key: this.key, name }, found.bytes);
        const bytes = header && (range ? Buffer.alloc(0) : memberOf(header, found.bytes));
        if (bytes !== null) return { header: header!, bytes };
        throw link.noteDamage(`its fragment of ${name} is damaged, forged, or has another key`);
      });
    const order = links.toSorted(ServerLink.compareSpeed);
    return askServers(this.#clock, order, ask, (answers) => {
      const lacking = this.#readQuorum - mostOf([...known, ...answers]);
      // Query all servers for headers: they are small, and later range reads use them.
      return lacking > 0 && range !== undefined ? order.length : lacking;
    });
  }

  /** Finds the object's current version and its servers. Null if the object does not exist. */
  async #find(name: string, range?: ObjectRange): Promise<Shape | null> {
    const own = this.serversOf(name);
    const answers = await this.#ask(name, own, range);
    const present = this.#membersOf(name, answers);
    const put = this.#currentPut(headersOf(present), 0);
    if (put !== null && !this.#isGone(present.length, 0)) return { put, answers };
    const others = this.links.filter((link) => !own.includes(link));
    if (others.length === 0) return this.#findIn(name, answers);
    return this.#findIn(name, [...answers, ...(await this.#ask(name, others, range, answers))]);
  }

  /** Like `#find`, given the answers of all servers. */
  #findIn(name: string, answers: readonly ServerAnswer<Member>[]): Shape | null {
    const found = this.#membersOf(name, answers);
    const away = new Set(this.links);
    const holders: ServerLink[] = [];
    for (const { link, value } of answers) {
      if (value instanceof StoreError) continue;
      away.delete(link);
      if (value !== null) holders.push(link);
    }
    const unknown = this.#countUnknown(name, holders, away);
    if (this.#isGone(found.length, unknown)) return null;
    const put = this.#currentPut(headersOf(found), 0);
    if (put !== null) return { put, answers };
    const text = `${found.length} of ${this.#serverCount} fragments of ${name} can be read`;
    const needed = `${this.#code.dataCount} of the same version are needed`;
    const failure = answers.find(({ value }) => value instanceof StoreError)?.value as StoreError;
    const reason = failure === undefined ? "" : `: ${failure.message}`;
    const message = `${this.address}: ${text}, and ${needed}${reason}`;
    // Two versions mean an interrupted overwrite, and only recreatable objects are overwritten. So
    // report damage without waiting for the down servers, unless they may hold a third version.
    const wasReplaced = countPuts(headersOf(found)).length > 1 && this.#isGone(0, unknown);
    // A damaged fragment shows that the object exists, but waiting does not make it readable.
    const damaged = answers.filter(isDamaged).map(({ link }) => link);
    for (const link of damaged) away.delete(link);
    const awaited = this.#countUnknown(name, [...holders, ...damaged], away);
    const isLost = mostOf(answers) + awaited < this.#code.dataCount;
    if (isLost || wasReplaced) throw new DamagedObjectError(message);
    throw new StoreError("unreachable", message);
  }

  #membersOf(name: string, answers: readonly ServerAnswer<Member>[]): NonNullable<Member>[] {
    const found = membersOf(answers);
    for (const { header } of found) this.#requireSameCode(name, header);
    return found;
  }

  #requireSameCode(name: string, { dataCount, parityCount }: CodeName): void {
    if (dataCount === this.#code.dataCount && parityCount === this.#code.parityCount) return;
    const code = `${dataCount}+${parityCount}`;
    const text = `${name} was stored with the code ${code}, which must stay`;
    throw new StoreError(
      "wrong",
      `${this.address}: ${text}: add the line \`code ${code}\` to the access tokens`,
    );
  }

  async #getRange(name: string, range: ObjectRange): Promise<FoundObject | null> {
    const isKnown = this.#shapes.has(name);
    try {
      return await this.#readRange(name, range);
    } catch (error) {
      if (!isKnown || !(error instanceof StoreError)) throw error;
    }
    // Drop the cached fragment locations and retry: the object or its servers may have changed.
    this.#shapes.delete(name);
    return this.#readRange(name, range);
  }

  async #readRange(name: string, range: ObjectRange): Promise<FoundObject | null> {
    const shape = await this.#shapeOf(name);
    if (shape === null) return null;
    const { put } = shape;
    const { from, to } = rangeWithin(put.sizeBytes, range);
    const memberBytes = memberBytesOf(put);
    const parts: Promise<Buffer>[] = [];
    for (let at = from; at < to;) {
      const index = Math.floor(at / memberBytes);
      const end = Math.min(to, (index + 1) * memberBytes);
      const place = { fromBytes: at - index * memberBytes, lengthBytes: end - at };
      parts.push(this.#readPart(name, shape, index, place));
      at = end;
    }
    return { bytes: Buffer.concat(await Promise.all(parts)), sizeBytes: put.sizeBytes };
  }

  async #shapeOf(name: string): Promise<Shape | null> {
    const known = this.#shapes.get(name);
    if (known !== undefined) return known;
    const shape = await this.#find(name, headRange);
    if (shape === null) return null;
    if (this.#shapes.size >= shapesMax) this.#shapes.delete(this.#shapes.keys().next().value!);
    this.#shapes.set(name, shape);
    return shape;
  }

  /** Reads a range of one data fragment from its server, or reconstructs it from the others. */
  async #readPart(
    name: string,
    { put, answers }: Shape,
    index: number,
    place: { readonly fromBytes: number; readonly lengthBytes: number },
  ): Promise<Buffer> {
    const range = { ...place, fromBytes: place.fromBytes + fragmentHeaderBytes };
    const readFrom = (link: ServerLink): Promise<NonNullable<Member>> =>
      link.read(async (server) => {
        const found = await server.getWithHead(name, range, fragmentHeaderBytes);
        const header = found && decodeFragmentHeader({ key: this.key, name }, found.head);
        // The object may have been overwritten since its fragment locations were cached.
        const isSame = header !== null && isSamePut(header, put);
        if (isSame && found!.bytes.length === place.lengthBytes) {
          this.#ranges.add(link, header, place.fromBytes, found!.bytes);
          return { header, bytes: found!.bytes };
        }
        throw new DamagedObjectError(`its fragment of ${name} is gone, damaged or replaced`);
      });
    const own = answers.find(
      ({ value }) => value !== null && "header" in value && value.header.index === index,
    )?.link;
    if (own !== undefined && !own.isAvoided()) {
      const group = { links: this.links, avoidedMax: put.parityCount / 2 };
      const member = await askAlone(this.#clock, own, group, readFrom);
      // After a repair, the server may hold a fragment with another index.
      if (member?.header.index === index) return member.bytes;
    }
    const links = new Set([...this.serversOf(name), ...answers.map(({ link }) => link)]);
    const order = [...links].sort(ServerLink.compareSpeed);
    const lackingOf = (found: readonly ServerAnswer<Member>[]) =>
      put.dataCount - arrange(put, membersOf(found)).filter(Boolean).length;
    const read = await askServers<Member>(this.#clock, order, readFrom, lackingOf);
    if (lackingOf(read) <= 0) return codeOf(put).restore(arrange(put, membersOf(read)))[index]!;
    if (read.filter((answer) => !isDamaged(answer)).length < put.dataCount) {
      throw new DamagedObjectError(`${this.address}: too few fragments of ${name} are intact`);
    }
    const text = `too few backup servers answer to read ${name}`;
    throw new StoreError("unreachable", `${this.address}: ${text}`);
  }
}

/** Faults in order of importance: when servers fail differently, the first is reported. */
const faultsByWeight: readonly StoreFault[] = [
  "locked",
  "full",
  "wrong",
  "unsupported",
  "denied",
  "unreachable",
];

function storeErrorOrThrow(error: unknown): StoreError {
  if (error instanceof StoreError) return error;
  throw error;
}

/** Whether the server has answered, but with no usable fragment. */
function isDamaged({ value }: ServerAnswer<Member>): boolean {
  return value instanceof StoreError && value.cause instanceof DamagedObjectError;
}

function membersOf(answers: readonly ServerAnswer<Member>[]): NonNullable<Member>[] {
  return answers.flatMap(({ value }) =>
    value === null || value instanceof StoreError ? [] : [value],
  );
}

function headersOf(found: readonly { readonly header: FragmentHeader }[]): FragmentHeader[] {
  return found.map(({ header }) => header);
}

/** The number of fragments found for the object version that has the most. */
function mostOf(answers: readonly ServerAnswer<Member>[]): number {
  return Math.max(0, ...countPuts(headersOf(membersOf(answers))).map(({ count }) => count));
}

/** The median timestamp of a version's fragments, so that a few wrong clocks barely matter. */
function timeOf(put: PutHeader, fragments: readonly Fragment[]): number {
  const same = fragments.filter(({ header }) => isSamePut(header, put));
  const times = same.map(({ storedMs }) => storedMs).sort((a, b) => a - b);
  return times[Math.floor(times.length / 2)]!;
}

/** Orders the payloads of one version's fragments by index, with null for missing ones. */
function arrange(put: PutHeader, found: readonly NonNullable<Member>[]): (Buffer | null)[] {
  const same = found.filter(({ header }) => isSamePut(header, put));
  return Array.from(
    { length: put.dataCount + put.parityCount },
    (_, index) => same.find(({ header }) => header.index === index)?.bytes ?? null,
  );
}
