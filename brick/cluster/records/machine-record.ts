/** What a brick finds out about its machine at each start. */
export interface MachineFacts {
  /** The host name, for display. */
  readonly name: string;
  /** The kernel's boot id, which is the same for all bricks now running on the machine. */
  readonly kernel: string;
}

export interface MachineRecord extends MachineFacts {
  /** A stable id for the machine: the kernel boot id that it had when the cluster first saw it. */
  readonly id: string;
}
