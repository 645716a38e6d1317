/**
 * When a write hangs, the counters say that it does, but not why. So a brick records each rare
 * decision as a trace: a name from this table, and a few facts. `endisk report` includes the recent
 * ones, and tests in the simulator wait for them. No trace belongs on the path of a normal command.
 */
export const traceMeanings = {
  "command.slow": "A command has taken a second, and `waitsFor` says what it waits for now.",
  "command.failed": "A gateway has answered a command with a fault.",
  "limit.refused":
    "A command got BUSY, because it had waited too long for a limit, or too many waited.",
  "quota.refused": "A write was refused, because its project has used up its quota of space.",
  "brick.started": "The brick has opened its store; `cut` says that its log was damaged.",
  "brick.stopping": "A planned stop has begun this step of handing the brick's work over.",
  "brick.paused":
    "The brick's own process did not run for this long: it was frozen, or lacked processor time.",
  "disk.slow": "One write and flush of the brick's log took this long.",
  "call.timeout":
    "Another brick, or this one, has not answered a request in time; look up `messageType` in docs/reference/messages.md.",
  "call.retry": "A request between a portal and a gateway had no answer, and was sent again.",
  "call.refused":
    "A message was not sent: too many were in flight, the feature level is too low, or it was too long.",
  "link.changed":
    "These are now the bricks that this one does not reach directly; it relays around them if it can.",
  "link.judged":
    "Probes have shown that the link to this brick loses large packets, loses many, or is sound again.",
  "raft.election": "This brick stands for election as the Raft leader.",
  "raft.leader": "The Raft leader has changed; 0 means that this brick knows none.",
  "raft.restored": "This brick was so far behind that it got a snapshot of the cluster state.",
  "leader.decided":
    "The Raft leader has committed a decision of its own, such as that a brick is down.",
  "submit.refused": "A change of the cluster state was refused, or no leader answered.",
  "lease.gained": "The brick has a lease after a time without one, and may serve.",
  "lease.expired": "The brick's lease has expired, so it answers no host and leads no shard.",
  "lease.refused": "The leader has refused the brick a lease.",
  "shard.view": "A replica has entered a new view of its shard.",
  "shard.waiting":
    "A primary has committed nothing for half a second, because these bricks have not logged its next entry.",
  "shard.promised": "A replica has promised a recovery to ignore older views.",
  "shard.merged": "A replica has merged the logs of a recovery, or has failed to.",
  "recovery.begun": "The leader recovers a shard that has no complete replica available.",
  "recovery.ended": "A recovery has ended; after a `fault` it is tried again.",
  "attachment.asked": "This brick asks the leader to attach a volume to a brick.",
  "attachment.begun": "This brick has become the gateway of a volume.",
  "attachment.moving": "A gateway drains its commands, to hand the volume over.",
  "attachment.fenced": "An attachment's epoch is no longer valid.",
  "attachment.ended": "This brick is no longer the gateway of a volume.",
  "gateway.fenced": "A gateway has fenced a shard, which refuses older gateways from now on.",
  "gateway.retry":
    "A shard has put a request off, or has no primary, so the gateway sends it again.",
  "gateway.stale":
    "A chunk's protection from garbage collection has expired, so it is stored again.",
  "chunk.hedged": "A brick is slow to store a chunk, so another one is asked in its place.",
  "chunk.resent": "A chunk that other bricks were to pass on is late, so it is sent directly.",
  "chunk.refused": "The brick has refused a chunk. Unless it is full, the sender retries.",
  "chunk.missing": "A read has not got a chunk from any holder, and looks it up again.",
  "chunk.damaged": "A chunk of this brick is damaged or missing, and will be fetched again.",
  "chunk.healed": "This brick has replaced a damaged chunk.",
  "space.changed": "The brick has become full or short of space, or has recovered.",
  "space.throttled":
    "The brick delays writes, because they come faster than garbage collection frees space.",
  "gc.phase":
    "Garbage collection has begun to mark or to check an epoch, or has finished marking it.",
  "gc.checked": "The brick has compared an epoch's marks with its index.",
  "gc.sweeping": "The brick begins to drop the chunks that have no mark.",
  "gc.swept": "The brick has finished a sweep.",
  "repair.copying": "A primary has other bricks copy chunks to where they belong.",
  "repair.failed": "A chunk has not got all its new copies, and will be tried again.",
  "snapshot.step":
    "A gateway holds its answers for a snapshot, cuts its shards, or confirms the hold.",
  "snapshot.retry": "An attempt at a snapshot has failed.",
  "snapshot.ended": "A snapshot is ready, or its last step was refused.",
  "backup.begun": "This brick has begun or resumed a backup run.",
  "backup.stored": "A run's backups are durable in the repository.",
  "backup.failed": "A backup run has failed or was aborted; `endisk backup status` says why.",
  "mirror.connected": "A mirror's session with the other site has begun, with a resync.",
  "mirror.synced": "A resync is complete.",
  "mirror.stalled": "The other site has acknowledged nothing for a second, though data are queued.",
  "mirror.failed": "A mirror's session, or an attempt to begin one, has failed.",
  "mirror.timeout":
    "Hosts have waited for a synchronous mirror's whole timeout, and go on without it.",
  "mirror.promoted": "This site has become a mirror's primary.",
  "iscsi.slow":
    "A session's oldest command is over a second old; `running` means that the volume has it.",
  "iscsi.abort": "A host has asked to abort commands, which it does after its own timeout.",
  "iscsi.reset": "A host has asked to reset a logical unit, the target or its nexus.",
  "iscsi.refused": "A login was refused.",
  "iscsi.ended": "A session has ended.",
  "worker.failed": "A background worker has met an error. Repeats in a row are left out.",
} as const satisfies Record<`${string}.${string}`, string>;

export type TraceName = keyof typeof traceMeanings;

/**
 * The first field is the subject, such as the volume (trace-ring.ts). Never give secrets or user
 * data. Text from outside is allowed: it is shortened and escaped.
 */
export type TraceFields = Readonly<
  Record<string, string | number | boolean | null | undefined | readonly number[]>
>;

/** Records a decision. It draws no randomness and schedules nothing, so it changes no run. */
export type Trace = (name: TraceName, fields?: TraceFields) => void;
