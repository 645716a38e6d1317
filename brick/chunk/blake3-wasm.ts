/**
 * The two functions of BLAKE3 that build a tree of hashes, as a WebAssembly module assembled here.
 * Libraries return only the hash of a whole input, but END checks parts of a chunk against the hash
 * of the whole (outboard.ts). See section 2 of the BLAKE3 specification.
 *
 *     leaves4(from, counter, to)   the chaining values of four consecutive leaves of 1 KiB each;
 *                                  `counter` is the number of the first leaf in its input
 *     parent(from, to, flags)      the chaining value of the two values at `from`; flags are
 *                                  `flagRoot` or 0
 *
 * `from` and `to` are addresses in the exported memory. Four leaves are hashed at once, each in one
 * lane of a vector.
 */

export const flagRoot = 8;
const flagChunkEnd = 2;
const flagParent = 4;
export const leafBytes = 1024;
const blockBytes = 64;
const blocksPerLeaf = leafBytes / blockBytes;
export const chainingValueBytes = 32;

const initialValue = [
  0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19,
] as const;
const permutation = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8] as const;
const roundCount = 7;
/** The state words that a round mixes at once: four columns, then four diagonals. */
const mixed = [
  [
    [0, 4, 8, 12],
    [1, 5, 9, 13],
    [2, 6, 10, 14],
    [3, 7, 11, 15],
  ],
  [
    [0, 5, 10, 15],
    [1, 6, 11, 12],
    [2, 7, 8, 13],
    [3, 4, 9, 14],
  ],
] as const;

/** A sequence of encoded instructions (WebAssembly core specification, section 5.4). */
type Code = readonly number[];

function unsigned(value: number): number[] {
  const out: number[] = [];
  for (let left = value; ; left >>>= 7) {
    if (left < 0x80) return [...out, left];
    out.push((left & 0x7f) | 0x80);
  }
}

function signed(value: number): number[] {
  const out: number[] = [];
  for (let left = value | 0; ; left >>= 7) {
    if (left >= -64 && left < 64) return [...out, left & 0x7f];
    out.push((left & 0x7f) | 0x80);
  }
}

/** Encodes the operand of a load or store: its alignment (2 means four bytes) and its offset. */
const address = (offset: number): number[] => [2, ...unsigned(offset)];
const vector = (opcode: number): Code => [0xfd, ...unsigned(opcode)];

const get = (local: number): Code => [0x20, ...unsigned(local)];
const set = (local: number): Code => [0x21, ...unsigned(local)];
const tee = (local: number): Code => [0x22, ...unsigned(local)];
const i32 = {
  load: (offset: number): Code => [0x28, ...address(offset)],
  store: (offset: number): Code => [0x36, ...address(offset)],
  const: (value: number): Code => [0x41, ...signed(value)],
  eqz: [0x45],
  eq: [0x46],
  ne: [0x47],
  add: [0x6a],
  or: [0x72],
  xor: [0x73],
  shl: [0x74],
  rotr: [0x78],
} as const;
const i32x4 = {
  splat: vector(0x11),
  shl: vector(0xab),
  shr: vector(0xad),
  add: vector(0xae),
  or: vector(0x50),
  xor: vector(0x51),
  const: (lanes: readonly number[]): Code => {
    const bytes = Buffer.alloc(16);
    for (const [at, lane] of lanes.entries()) bytes.writeInt32LE(lane | 0, 4 * at);
    return [...vector(0x0c), ...bytes];
  },
  load: (offset: number): Code => [...vector(0), ...address(offset)],
  /** Picks four of the eight words of two vectors. */
  shuffle: (words: readonly number[]): Code => {
    return [...vector(0x0d), ...words.flatMap((word) => [0, 1, 2, 3].map((at) => 4 * word + at))];
  },
  /** Swaps the halves of each word. */
  swapHalves: [...vector(0x0d), ...Array.from({ length: 16 }, (_, at) => at ^ 2)],
  storeLane: (offset: number, lane: number): Code => [...vector(0x5a), ...address(offset), lane],
} as const;
const loopStart: Code = [0x03, 0x40];
const branchIf = (depth: number): Code => [0x0d, depth];
const end: Code = [0x0b];

/** Operations on single words, or on four at a time in the lanes of a vector. */
interface Arithmetic {
  readonly add: Code;
  readonly xor: Code;
  /** Rotates the word on the stack to the right; may use the local `scratch`. */
  rotr(bits: number, scratch: number): Code;
}

const oneWord: Arithmetic = {
  add: i32.add,
  xor: i32.xor,
  rotr: (bits) => [...i32.const(bits), ...i32.rotr],
};

const fourWords: Arithmetic = {
  add: i32x4.add,
  xor: i32x4.xor,
  rotr: (bits, scratch) => {
    const twice = [...tee(scratch), ...get(scratch)];
    // Only a 16-bit rotation uses a shuffle. For 8 bits, shifts are faster in V8.
    if (bits === 16) return [...twice, ...i32x4.swapHalves];
    const right = [...i32.const(bits), ...i32x4.shr];
    const left = [...get(scratch), ...i32.const(32 - bits), ...i32x4.shl];
    return [...tee(scratch), ...right, ...left, ...i32x4.or];
  },
};

/** Emits one compression's rounds. `state` and `message` are each the first of 16 locals. */
function compression(
  words: Arithmetic,
  locals: { state: number; message: number; scratch: number },
): Code {
  const code: number[] = [];
  const { state, message, scratch } = locals;
  const addTo = (a: number, b: number, m: number) => {
    // Add `b` last, because its value is the last to be ready in the CPU's pipeline.
    const sum = [...get(state + a), ...get(message + m), ...words.add];
    code.push(...sum, ...get(state + b), ...words.add, ...set(state + a));
  };
  const turn = (d: number, a: number, bits: number) => {
    const both = [...get(state + d), ...get(state + a), ...words.xor];
    code.push(...both, ...words.rotr(bits, scratch), ...set(state + d));
  };
  const add = (c: number, d: number) => {
    code.push(...get(state + c), ...get(state + d), ...words.add, ...set(state + c));
  };
  let order = Array.from({ length: 16 }, (_, at) => at);
  for (let round = 0; round < roundCount; round += 1) {
    for (const [half, quarters] of mixed.entries()) {
      const at = 8 * half;
      // Interleave the four quarter-rounds, so that the CPU can execute them in parallel.
      for (const [nth, [a, b]] of quarters.entries()) addTo(a, b, order[at + 2 * nth]!);
      for (const [a, , , d] of quarters) turn(d, a, 16);
      for (const [, , c, d] of quarters) add(c, d);
      for (const [, b, c] of quarters) turn(b, c, 12);
      for (const [nth, [a, b]] of quarters.entries()) addTo(a, b, order[at + 2 * nth + 1]!);
      for (const [a, , , d] of quarters) turn(d, a, 8);
      for (const [, , c, d] of quarters) add(c, d);
      for (const [, b, c] of quarters) turn(b, c, 7);
    }
    order = permutation.map((at) => order[at]!);
  }
  return code;
}

/** The body of `parent`. Its locals 0, 1 and 2 are `from`, `to` and `flags`. */
function parentBody(): Code {
  const state = 3;
  const message = state + 16;
  const code: number[] = [];
  for (let word = 0; word < 16; word += 1) {
    code.push(...get(0), ...i32.load(4 * word), ...set(message + word));
  }
  const first = [...initialValue, ...initialValue.slice(0, 4), 0, 0, blockBytes];
  for (const [at, value] of first.entries()) code.push(...i32.const(value), ...set(state + at));
  code.push(...get(2), ...i32.const(flagParent), ...i32.or, ...set(state + 15));
  code.push(...compression(oneWord, { state, message, scratch: 0 }));
  for (let word = 0; word < 8; word += 1) {
    const halves = [...get(state + word), ...get(state + word + 8), ...i32.xor];
    code.push(...get(1), ...halves, ...i32.store(4 * word));
  }
  return body([{ count: 32, type: valueType.i32 }], code);
}

/** Loads four words of four leaves, transposed: one vector per word, one lane per leaf. */
function loadWords(offset: number, locals: number, scratch: number): Code {
  const code: number[] = [];
  for (let leaf = 0; leaf < 4; leaf += 1) {
    code.push(...get(0), ...i32x4.load(leaf * leafBytes + offset), ...set(locals + leaf));
  }
  const merge = (from: number, words: readonly number[], to: number) => {
    code.push(...get(from), ...get(from + 1), ...i32x4.shuffle(words), ...set(to));
  };
  // Transpose the 4x4 words. First interleave pairs of leaves, then combine the pairs.
  merge(locals, [0, 4, 1, 5], scratch);
  merge(locals + 2, [0, 4, 1, 5], scratch + 1);
  merge(locals, [2, 6, 3, 7], scratch + 2);
  merge(locals + 2, [2, 6, 3, 7], scratch + 3);
  for (const half of [0, 2]) {
    merge(scratch + half, [0, 1, 4, 5], locals + half);
    merge(scratch + half, [2, 3, 6, 7], locals + half + 1);
  }
  return code;
}

/** The body of `leaves4`. Its locals 0, 1 and 2 are `from`, `counter` and `to`. */
function leavesBody(): Code {
  const block = 3;
  const chaining = 4;
  const state = chaining + 8;
  const message = state + 16;
  const scratch = message + 16;
  const same = (value: number) => i32x4.const([value, value, value, value]);
  const code: number[] = [];
  for (const [at, value] of initialValue.entries()) {
    code.push(...same(value), ...set(chaining + at));
  }
  code.push(...loopStart);
  for (let word = 0; word < 16; word += 4) code.push(...loadWords(4 * word, message + word, state));
  for (let at = 0; at < 8; at += 1) code.push(...get(chaining + at), ...set(state + at));
  for (let at = 0; at < 4; at += 1) code.push(...same(initialValue[at]!), ...set(state + 8 + at));
  const counters = [...get(1), ...i32x4.splat, ...i32x4.const([0, 1, 2, 3]), ...i32x4.add];
  code.push(...counters, ...set(state + 12), ...same(0), ...set(state + 13));
  code.push(...same(blockBytes), ...set(state + 14));
  // Flag 1 marks the first block of a leaf, `flagChunkEnd` the last.
  const isLast = [...get(block), ...i32.const(blocksPerLeaf - 1), ...i32.eq];
  const ends = [...isLast, ...i32.const(Math.log2(flagChunkEnd)), ...i32.shl];
  code.push(...get(block), ...i32.eqz, ...ends, ...i32.or, ...i32x4.splat, ...set(state + 15));
  code.push(...compression(fourWords, { state, message, scratch }));
  for (let at = 0; at < 8; at += 1) {
    const halves = [...get(state + at), ...get(state + at + 8), ...i32x4.xor];
    code.push(...halves, ...set(chaining + at));
  }
  code.push(...get(0), ...i32.const(blockBytes), ...i32.add, ...set(0));
  code.push(...get(block), ...i32.const(1), ...i32.add, ...tee(block));
  code.push(...i32.const(blocksPerLeaf), ...i32.ne, ...branchIf(0), ...end);
  for (let lane = 0; lane < 4; lane += 1) {
    for (let at = 0; at < 8; at += 1) {
      const to = lane * chainingValueBytes + 4 * at;
      code.push(...get(2), ...get(chaining + at), ...i32x4.storeLane(to, lane));
    }
  }
  const vectors = { count: scratch + 1 - chaining, type: valueType.v128 };
  return body([{ count: 1, type: valueType.i32 }, vectors], code);
}

const valueType = { i32: 0x7f, v128: 0x7b } as const;

function body(locals: readonly { count: number; type: number }[], code: Code): Code {
  const declared = locals.flatMap(({ count, type }) => [...unsigned(count), type]);
  return sized([...unsigned(locals.length), ...declared, ...code, ...end]);
}

function sized(bytes: Code): Code {
  return [...unsigned(bytes.length), ...bytes];
}

function section(id: number, items: readonly Code[]): Code {
  return [id, ...sized([...unsigned(items.length), ...items.flat()])];
}

function name(text: string): Code {
  return sized([...Buffer.from(text)]);
}

/** The WebAssembly signature of both exported functions: three i32 parameters, no result. */
const threeNumbers: Code = [0x60, 3, valueType.i32, valueType.i32, valueType.i32, 0];

export interface Blake3Tree {
  readonly memory: Buffer;
  leaves4(from: number, counter: number, to: number): void;
  parent(from: number, to: number, flags: number): void;
}

/** Instantiates the module with `memoryPages` of 64 KiB. */
export function makeBlake3Tree(memoryPages: number): Blake3Tree {
  const module = Uint8Array.from([
    ...[0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    ...section(1, [threeNumbers]),
    ...section(3, [[0], [0]]),
    ...section(5, [[0, ...unsigned(memoryPages)]]),
    ...section(7, [
      [...name("memory"), 2, 0],
      [...name("leaves4"), 0, 0],
      [...name("parent"), 0, 1],
    ]),
    ...section(10, [leavesBody(), parentBody()]),
  ]);
  const { Instance, Module } = engine.WebAssembly;
  const { memory, leaves4, parent } = new Instance(new Module(module)).exports;
  return { memory: Buffer.from(memory.buffer), leaves4, parent };
}

/** Types for the WebAssembly global, which TypeScript declares only for browsers. */
const engine = globalThis as unknown as {
  readonly WebAssembly: {
    readonly Module: new (bytes: Uint8Array) => object;
    readonly Instance: new (
      module: object,
    ) => {
      readonly exports: Omit<Blake3Tree, "memory"> & {
        readonly memory: { readonly buffer: ArrayBuffer };
      };
    };
  };
};
