/**
 * The memory for the records of all mirrors of a brick. A stream may use what the others leave, and
 * always its equal share, so that a mirror whose secondary has stalled does not starve the rest.
 */
export class SharedBuffer {
  readonly sizeBytes: number;
  readonly users = new Set<{ readonly queuedBytes: number }>();

  constructor(sizeBytes: number) {
    this.sizeBytes = sizeBytes;
  }

  limitFor(user: { readonly queuedBytes: number }): number {
    let othersBytes = 0;
    for (const other of this.users) if (other !== user) othersBytes += other.queuedBytes;
    return Math.max(this.sizeBytes / this.users.size, this.sizeBytes - othersBytes);
  }
}
