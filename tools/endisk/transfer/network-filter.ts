/**
 * Landlock does not guard all kinds of sockets, and a network namespace needs root or a user
 * namespace, which containers refuse. Any process can install a filter of seccomp(2). This one
 * allows no socket but a Unix stream, and no connect(), so the program can only be connected to.
 */

/** AUDIT_ARCH and the numbers of system calls, by Node.js's name for the processor. */
const processors: Partial<Record<NodeJS.Architecture, Calls>> = {
  x64: { arch: 0xc000003e, prctl: 157, socket: 41, connect: 42, socketpair: 53 },
  arm64: { arch: 0xc00000b7, prctl: 167, socket: 198, connect: 203, socketpair: 199 },
};
type Calls = Readonly<Record<"arch" | "prctl" | "socket" | "connect" | "socketpair", number>>;

/** io_uring can make sockets without a system call. */
const ioUringSetup = 425;
/** From here on, the numbers are those of x32, which shares AUDIT_ARCH with x86-64. */
const x32First = 0x40000000;
const [unixDomain, streamType, typeMask] = [1, 1, 0xf];
/** The offsets in struct seccomp_data. */
const field = { call: 0, arch: 4, domain: 16, type: 24 } as const;
const op = { load: 0x20, and: 0x54, ifEqual: 0x15, ifAtLeast: 0x35, answer: 0x06 } as const;
const [allow, failWithEperm] = [0x7fff0000, 0x50001];

type Target = "next" | "allow" | "deny";
type Instruction = readonly [op: number, operand: number, ifTrue?: Target, ifFalse?: Target];

/** Perl code that installs the filter or dies. Null for a processor that END does not know. */
export function networkFilterCode(): string | null {
  const calls = processors[process.arch];
  if (calls === undefined) return null;
  const program: Instruction[] = [
    [op.load, field.arch],
    [op.ifEqual, calls.arch, "next", "deny"],
    [op.load, field.call],
    [op.ifAtLeast, x32First, "deny"],
    [op.ifEqual, ioUringSetup, "deny"],
    [op.ifEqual, calls.connect, "deny"],
    // One of a pair of datagram sockets could send to any named socket.
    [op.ifEqual, calls.socketpair, "deny"],
    [op.ifEqual, calls.socket, "next", "allow"],
    [op.load, field.domain],
    [op.ifEqual, unixDomain, "next", "deny"],
    [op.load, field.type],
    [op.and, typeMask],
    [op.ifEqual, streamType, "allow", "deny"],
    [op.answer, allow],
    [op.answer, failWithEperm],
  ];
  const hex = Buffer.concat(program.map(encode)).toString("hex");
  // PR_SET_SECCOMP, SECCOMP_MODE_FILTER, struct sock_fprog
  const args = `22, 2, pack("S x6 P", ${program.length}, $filter)`;
  return `$filter = pack "H*", "${hex}"; syscall(${calls.prctl}, ${args}) and die "seccomp: $!\\n";`;
}

/** Little-endian: op[2] skipIfTrue[1] skipIfFalse[1] operand[4]. The two answers come last. */
function encode(instruction: Instruction, at: number, { length }: readonly Instruction[]): Buffer {
  const [code, operand, ifTrue = "next", ifFalse = "next"] = instruction;
  const skips = { next: 0, allow: length - at - 3, deny: length - at - 2 };
  const bytes = Buffer.of(code, 0, skips[ifTrue], skips[ifFalse], 0, 0, 0, 0);
  bytes.writeUInt32LE(operand, 4);
  return bytes;
}
