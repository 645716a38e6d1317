import type { Clock } from "../../host/host.ts";
import {
  type ArchiveStore,
  DamagedObjectError,
  type FoundObject,
  type ObjectRange,
  type StoredObject,
  StoreError,
  type StoreFault,
} from "./backup-store.ts";
import { askRooms, type RoomAnswer } from "./ask-servers.ts";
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
import { RoomLink } from "./server-link.ts";
import { type Fragment, listRooms } from "./server-lists.ts";
import { neededOf, RoomPlacement, requireCode } from "./server-placement.ts";
import { agreeOnRooms } from "./servers-in-use.ts";
import { type PutMembers, type TendedRooms, tendRooms } from "./servers-upkeep.ts";

/**
 * A repository in rooms on other people's machines. Each object is cut into k + m fragments, each
 * for another room, and any k of them give it back.
 *
 * A change counts once three quarters of the object's rooms have it. So an object that at most a
 * quarter of them has is deleted, or was never stored.
 *
 * After rooms were added, some objects have other rooms than before. Until the upkeep has moved
 * them there, they are read from the old ones.
 */

export interface RoomsOptions {
  readonly name: string;
  readonly links: readonly RoomLink[];
  readonly code: CodeName;
  readonly clock: Clock;
  random(bytes: number): Buffer;
}

/** A member, or a part of it, with the header of its fragment; null: the room has none. */
type Member = { readonly header: FragmentHeader; readonly bytes: Buffer } | null;

/** Who has which fragment of an object. Answers of slow rooms are still added. */
interface Shape {
  readonly put: PutHeader;
  readonly answers: readonly RoomAnswer<Member>[];
}

/** Restoring reads many ranges of a few objects. */
const shapesMax = 1000;
const headRange = { fromBytes: 0, lengthBytes: fragmentHeaderBytes };

export class RoomsStore implements ArchiveStore, TendedRooms {
  readonly address: string;
  readonly isInFragments = true;
  readonly links: readonly RoomLink[];
  readonly #code: CodeName;
  readonly #clock: Clock;
  readonly #random: (bytes: number) => Buffer;
  readonly #placement: RoomPlacement<RoomLink>;
  readonly #roomCount: number;
  readonly #shapes = new Map<string, Shape>();

  constructor({ name, links, code, clock, random }: RoomsOptions) {
    requireCode(code, links.length);
    this.address = `rooms:${name}`;
    this.links = links;
    this.#code = code;
    this.#clock = clock;
    this.#random = random;
    this.#roomCount = code.dataCount + code.parityCount;
    this.#placement = new RoomPlacement(links, this.#roomCount);
  }

  async put(name: string, parts: readonly Buffer[]): Promise<void> {
    requireObjectName(name);
    this.#shapes.delete(name);
    const members = cutObject(codeOf(this.#code), parts);
    const put: PutHeader = {
      ...this.#code,
      sizeBytes: parts.reduce((sum, part) => sum + part.length, 0),
      storedMs: this.#clock.wallMs(),
      putId: this.#random(putIdBytes),
    };
    const calls = this.roomsOf(name).map((link, index) =>
      this.putMember(link, name, put, index, members[index]!),
    );
    await this.#enough(calls);
  }

  async get(name: string, range?: ObjectRange): Promise<FoundObject | null> {
    requireObjectName(name);
    if (range !== undefined) return this.#getRange(name, range);
    const found = await this.#find(name);
    if (found === null) return null;
    const { put, answers } = found;
    const members = arrange(put, membersOf(answers));
    const bytes = Buffer.concat(codeOf(put).restore(members), put.sizeBytes);
    return { bytes, sizeBytes: put.sizeBytes };
  }

  async *list(prefix: string): AsyncIterable<StoredObject> {
    const away = new Set<RoomLink>();
    for await (const { name, fragments } of listRooms(this.links, prefix, away)) {
      this.#requireMost(away);
      const put = this.existing(name, fragments, away);
      if (put !== null) yield { name, sizeBytes: put.sizeBytes, storedMs: timeOf(put, fragments) };
    }
    this.#requireMost(away);
  }

  async remove(names: readonly string[]): Promise<void> {
    if (names.length === 0) return;
    for (const name of names) requireObjectName(name);
    for (const name of names) this.#shapes.delete(name);
    // All rooms are asked, since an object may not have moved yet.
    const calls = new Map(
      this.links.map((link) => [link, link.call((room) => room.remove(names))]),
    );
    // What the others keep is too little to bring an object back.
    const needed = this.links.length - this.#wanted + 1;
    await Promise.all([
      this.#enough([...calls.values()], needed),
      ...names.map((name) => this.#enough(this.roomsOf(name).map((link) => calls.get(link)!))),
    ]);
  }

  async lock(name: string, untilMs: number): Promise<void> {
    requireObjectName(name);
    const lock = (link: RoomLink) => link.call((room) => room.lock(name, untilMs));
    await this.#enough(this.roomsOf(name).map(lock));
  }

  /** Once a day: finds and mends what rooms have missed or lost. */
  async tend(): Promise<void> {
    await agreeOnRooms(this.links, this.#clock.wallMs());
    await tendRooms(this, this.#clock.wallMs(), this.#random);
  }

  /** Whole fragments of the newest put that these rooms can restore; null: there is none. */
  async readMembers(name: string, links: readonly RoomLink[]): Promise<PutMembers | null> {
    const found = this.#membersOf(name, await this.#ask(name, links));
    const put = this.#currentPut(headersOf(found), 0);
    return put && { put, members: arrange(put, found) };
  }

  /** The rooms for an object's fragments, in the order of their indexes when it is new. */
  roomsOf(name: string): RoomLink[] {
    return this.#placement.roomsOf(name);
  }

  putMember(
    link: RoomLink,
    name: string,
    put: PutHeader,
    index: number,
    member: Buffer,
  ): Promise<void> {
    const parts = [encodeFragmentHeader(put, index, member), member];
    return link.call((room) => room.put(name, parts));
  }

  /** The newest put of which enough is left; null: the object is deleted, or never was. */
  existing(
    name: string,
    fragments: readonly Fragment[],
    away: ReadonlySet<RoomLink>,
  ): PutHeader | null {
    const holders = fragments.map(({ link }) => link);
    const unknown = this.#countUnknown(name, holders, away);
    if (this.#isGone(fragments.length, unknown)) return null;
    return this.#currentPut(headersOf(fragments), unknown);
  }

  /**
   * How many of the rooms that do not answer may have a fragment. Usually these are some of the
   * object's own. But one that has not moved yet may lie in any rooms, which is possible if another
   * room has a fragment, or if there can be as many as are there after a put.
   */
  #countUnknown(name: string, holders: readonly RoomLink[], away: ReadonlySet<RoomLink>): number {
    const own = this.roomsOf(name);
    const mayBeElsewhere =
      holders.length + away.size >= neededOf(this.#roomCount) ||
      holders.some((link) => !own.includes(link));
    return mayBeElsewhere ? away.size : own.filter((link) => away.has(link)).length;
  }

  /**
   * The clocks of those who store may differ, so a put that only a quarter of the rooms have is not
   * the current one, however new it seems. null: too little is left of any put.
   */
  #currentPut(headers: readonly FragmentHeader[], unknown: number): PutHeader | null {
    const puts = countPuts(headers);
    const current =
      puts.find(({ count }) => count >= this.#wanted) ??
      puts.find(({ count, put }) => count + unknown >= put.dataCount);
    return current?.put ?? null;
  }

  /** So many fragments of one put are enough to restore it, and to know that it is current. */
  get #wanted(): number {
    return Math.max(this.#code.dataCount, this.#roomCount - neededOf(this.#roomCount) + 1);
  }

  /** `present`: rooms that have it; `unknown`: rooms that do not answer. */
  #isGone(present: number, unknown: number): boolean {
    return present + unknown <= this.#roomCount - neededOf(this.#roomCount);
  }

  /** Fails while so many rooms are away that a list could lack objects. */
  #requireMost(away: ReadonlySet<RoomLink>): void {
    if (away.size < neededOf(this.#roomCount)) return;
    const text = `${away.size} of ${this.links.length} rooms do not answer`;
    throw new StoreError("unreachable", `${this.address}: ${text}`);
  }

  /** Resolves when enough rooms have done it. The others go on. */
  #enough(calls: readonly Promise<void>[], needed = neededOf(calls.length)): Promise<void> {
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
    const text = `${needed} rooms are needed, and ${failures.length} failed`;
    return new StoreError(worst!.fault, `${this.address}: ${text}: ${worst!.message}`);
  }

  // Reading.

  /**
   * Whole fragments, or only their headers, of as many rooms as it takes; `known`: those that have
   * come before.
   */
  #ask(
    name: string,
    links: readonly RoomLink[],
    range?: ObjectRange,
    known: readonly RoomAnswer<Member>[] = [],
  ): Promise<readonly RoomAnswer<Member>[]> {
    const ask = (link: RoomLink): Promise<Member> =>
      link.read(async (room) => {
        const found = await room.get(name, range);
        if (found === null) return null;
        const header = decodeFragmentHeader(found.bytes);
        const bytes = header && (range ? Buffer.alloc(0) : memberOf(header, found.bytes));
        if (bytes !== null) return { header: header!, bytes };
        throw new StoreError("wrong", `its fragment of ${name} is damaged`);
      });
    const order = links.toSorted(RoomLink.compareSpeed);
    return askRooms(this.#clock, order, ask, (answers) => {
      const lacking = this.#wanted - mostOf([...known, ...answers]);
      // Headers are small, and all rooms' are of use later.
      return lacking > 0 && range !== undefined ? order.length : lacking;
    });
  }

  /** The newest put, and the rooms that have it; null: the object is deleted, or never was. */
  async #find(name: string, range?: ObjectRange): Promise<Shape | null> {
    const own = this.roomsOf(name);
    const answers = await this.#ask(name, own, range);
    const present = this.#membersOf(name, answers);
    const put = this.#currentPut(headersOf(present), 0);
    if (put !== null && !this.#isGone(present.length, 0)) return { put, answers };
    const others = this.links.filter((link) => !own.includes(link));
    if (others.length === 0) return this.#findIn(name, answers);
    return this.#findIn(name, [...answers, ...(await this.#ask(name, others, range, answers))]);
  }

  /** The same, from the answers of all rooms. */
  #findIn(name: string, answers: readonly RoomAnswer<Member>[]): Shape | null {
    const found = this.#membersOf(name, answers);
    const away = new Set(this.links);
    const holders: RoomLink[] = [];
    for (const { link, value } of answers) {
      if (value instanceof StoreError) continue;
      away.delete(link);
      if (value !== null) holders.push(link);
    }
    const unknown = this.#countUnknown(name, holders, away);
    if (this.#isGone(found.length, unknown)) return null;
    const put = this.#currentPut(headersOf(found), 0);
    if (put !== null) return { put, answers };
    const text = `${found.length} of ${this.#roomCount} fragments of ${name} can be read`;
    const needed = `${this.#code.dataCount} of one kind are needed`;
    const failure = answers.find(({ value }) => value instanceof StoreError)?.value as StoreError;
    const reason = failure === undefined ? "" : `: ${failure.message}`;
    const message = `${this.address}: ${text}, and ${needed}${reason}`;
    // If there are two puts, the last one was cut off, and what is replaced can be made again. So
    // nobody needs to wait for the rooms that are away, unless they may have a third put.
    const wasReplaced = countPuts(headersOf(found)).length > 1 && this.#isGone(0, unknown);
    const isLost = mostOf(answers) + unknown < this.#code.dataCount;
    if (isLost || wasReplaced) throw new DamagedObjectError(message);
    throw new StoreError("unreachable", message);
  }

  #membersOf(name: string, answers: readonly RoomAnswer<Member>[]): NonNullable<Member>[] {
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
      `${this.address}: ${text}: write \`code ${code}\` beside the rooms`,
    );
  }

  async #getRange(name: string, range: ObjectRange): Promise<FoundObject | null> {
    const isKnown = this.#shapes.has(name);
    try {
      return await this.#readRange(name, range);
    } catch (error) {
      if (!isKnown || !(error instanceof StoreError)) throw error;
    }
    // The object may have been replaced since its fragments were looked for, and rooms may be back.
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
    for (let at = from; at < to; ) {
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

  /** A part of one data member: from its room, or made of the same part of others. */
  async #readPart(
    name: string,
    { put, answers }: Shape,
    index: number,
    place: { readonly fromBytes: number; readonly lengthBytes: number },
  ): Promise<Buffer> {
    const range = { ...place, fromBytes: place.fromBytes + fragmentHeaderBytes };
    const readFrom = (link: RoomLink): Promise<NonNullable<Member>> =>
      link.read(async (room) => {
        const found = await room.getWithHead(name, range, fragmentHeaderBytes);
        const header = found && decodeFragmentHeader(found.head);
        // The object may have been replaced since the shape was made.
        const isSame = header !== null && isSamePut(header, put);
        if (isSame && found!.bytes.length === place.lengthBytes) {
          return { header, bytes: found!.bytes };
        }
        throw new StoreError("wrong", `its fragment of ${name} is gone, damaged or replaced`);
      });
    const own = answers.find(
      ({ value }) => value !== null && "header" in value && value.header.index === index,
    )?.link;
    if (own !== undefined && !own.isResting()) {
      const member = await readFrom(own).catch(storeErrorOrThrow);
      // A room whose fragment was made anew may have another one now.
      if ("header" in member && member.header.index === index) return member.bytes;
    }
    const links = new Set([...this.roomsOf(name), ...answers.map(({ link }) => link)]);
    const order = [...links].sort(RoomLink.compareSpeed);
    const lackingOf = (found: readonly RoomAnswer<Member>[]) =>
      put.dataCount - arrange(put, membersOf(found)).filter(Boolean).length;
    const read = await askRooms<Member>(this.#clock, order, readFrom, lackingOf);
    if (lackingOf(read) <= 0) return codeOf(put).restore(arrange(put, membersOf(read)))[index]!;
    const text = `too few rooms answer to read ${name}`;
    throw new StoreError("unreachable", `${this.address}: ${text}`);
  }
}

/** The first is what an operator should hear of first. */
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

function membersOf(answers: readonly RoomAnswer<Member>[]): NonNullable<Member>[] {
  return answers.flatMap(({ value }) =>
    value === null || value instanceof StoreError ? [] : [value],
  );
}

function headersOf(found: readonly { readonly header: FragmentHeader }[]): FragmentHeader[] {
  return found.map(({ header }) => header);
}

/** How many members there are of the put that has most. */
function mostOf(answers: readonly RoomAnswer<Member>[]): number {
  return Math.max(0, ...countPuts(headersOf(membersOf(answers))).map(({ count }) => count));
}

/** The median of the rooms' clocks: a few wrong ones, or fragments made anew, change little. */
function timeOf(put: PutHeader, fragments: readonly Fragment[]): number {
  const same = fragments.filter(({ header }) => isSamePut(header, put));
  const times = same.map(({ storedMs }) => storedMs).sort((a, b) => a - b);
  return times[Math.floor(times.length / 2)]!;
}

/** The members of one put, by their indexes. */
function arrange(put: PutHeader, found: readonly NonNullable<Member>[]): (Buffer | null)[] {
  const same = found.filter(({ header }) => isSamePut(header, put));
  return Array.from(
    { length: put.dataCount + put.parityCount },
    (_, index) => same.find(({ header }) => header.index === index)?.bytes ?? null,
  );
}
