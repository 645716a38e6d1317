/** What a brick finds out about its machine at each start. */
export interface MachineFacts {
  /** The host name, for people. */
  readonly name: string;
  /** Equal for all bricks that run on one kernel now. */
  readonly kernel: string;
}

export interface MachineRecord extends MachineFacts {
  /** Equal for the bricks of one machine: the kernel under which it was first seen. */
  readonly id: string;
}
