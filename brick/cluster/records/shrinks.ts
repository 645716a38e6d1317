/** A shrink that has begun to unmap the end of its volume, whose size and branch are as here. */
export interface ShrinkRecord {
  readonly fromBytes: number;
  readonly toBytes: number;
  readonly branch: number;
}
