/**
 * The limit of open files and connections, RLIMIT_NOFILE. Node.js raises the soft limit to the hard
 * one when it starts.
 */
export function openFilesMax(): number {
  // Exclude network details, or Node's diagnostic report does a DNS lookup for every peer.
  const report = Object.assign(process.report, { excludeNetwork: true });
  const { userLimits } = report.getReport() as unknown as {
    userLimits?: { open_files: { soft: number | "unlimited" } };
  };
  const soft = userLimits?.open_files.soft;
  return typeof soft === "number" ? soft : Number.MAX_SAFE_INTEGER;
}
