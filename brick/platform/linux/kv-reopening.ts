/** The input of the thread that reopens the key-value store. It reports its result in `state`. */
export interface KvReopening {
  readonly bindingPath: string;
  /** The native store. Both threads may use it, but never at the same time. */
  readonly handle: bigint;
  readonly options: Record<string, unknown>;
  readonly state: Int32Array;
}

export const reopenWaits = 0;
export const reopenDone = 1;
export const reopenFailed = 2;
export const reopenFoundNoSpace = 3;
