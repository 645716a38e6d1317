/** UTC, as "2026-12-24T13:30:00.000Z". */
export function timeOf(wallMs: number): string {
  return new Date(wallMs).toISOString();
}
