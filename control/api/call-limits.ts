/** Larger requests and replies are refused. */
export const requestBytesMax = 64 * 1024;
/** No reply says more than the cluster state, which is kept below this (state/state-size.ts). */
export const replyBytesMax = 128 * 1024 * 1024;
