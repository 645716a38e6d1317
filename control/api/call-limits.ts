/** Larger requests are refused. */
export const requestBytesMax = 64 * 1024;
/** No reply is larger than the cluster state, which stays below this (state/limits/). */
export const replyBytesMax = 128 * 1024 * 1024;
