/**
 * All kinds of events, by subject. docs/reference/events.md is generated from this table.
 *
 * Internal events explain what END did in response to other events. They need no action from the
 * operator, and are shown only on request.
 */
export const eventKinds = {
  cluster: [
    "cluster_begun",
    "cold_start",
    "token_made",
    "level_raised",
    "command_skipped",
    "quorum_forced",
    "split_brain",
  ],
  bricks: [
    "brick_joined",
    "brick_up",
    "brick_down",
    "brick_returned",
    "brick_restarted",
    "brick_set_back",
    "brick_refilled",
    "clone_refused",
    "brick_failed",
    "brick_draining",
    "brick_drained",
    "drain_ended",
    "brick_removed",
    "copies_restored",
    "brick_grown",
    "spare_used",
    "brick_starved",
    "brick_recovered",
  ],
  network: ["link_broken", "link_restored"],
  space: ["space_threshold", "brick_full", "brick_has_space"],
  damage: [
    "log_damaged",
    "damage_found",
    "replica_damaged",
    "replica_healed",
    "data_lost",
    "loss_cleared",
  ],
  service: ["shards_unavailable", "shards_available"],
  volumes: [
    "volume_created",
    "volume_renamed",
    "volume_resized",
    "volume_protected",
    "copies_made",
    "pin_changed",
    "backup_restored",
    "volume_deleted",
    "volume_restored",
    "volume_destroyed",
    "access_changed",
  ],
  snapshots: [
    "snapshot_taken",
    "snapshots_deleted",
    "snapshot_locked",
    "volume_rolled_back",
    "schedule_changed",
    "journal_changed",
    "journals_shortened",
  ],
  backups: [
    "repository_added",
    "repository_confirmed",
    "repository_changed",
    "repository_forgotten",
    "backups_damaged",
    "backup_schedule_changed",
    "backup_done",
    "backup_stuck",
    "backup_resumed",
    "backup_given_up",
  ],
  sites: ["site_token_made", "site_paired", "site_changed", "site_removed"],
  SCSI: [
    "reservations_preempted",
    "unit_reset",
    "tasks_cleared",
    "sanitize_begun",
    "sanitize_ended",
    "initiator_name_shared",
  ],
  keys: ["key_missing", "key_found", "key_retired", "key_destroyed"],
  secret: ["rotation_begun", "secret_rotated", "secret_copied"],
  people: [
    "login_link_made",
    "user_added",
    "user_removed",
    "password_changed",
    "role_changed",
    "access_revoked",
    "api_token_added",
    "api_token_removed",
    "certificate_set",
  ],
  internal: [
    "leader_elected",
    "voter_changed",
    "volume_attached",
    "volume_moved",
    "volume_detached",
    "shards_led",
    "shards_short",
    "shards_whole",
    "shards_recovered",
    "repair_begun",
    "repair_progress",
    "repair_done",
  ],
} as const satisfies Record<string, readonly string[]>;

export type EventKind = (typeof eventKinds)[keyof typeof eventKinds][number];

const internalKinds: ReadonlySet<string> = new Set(eventKinds.internal);

export function isInternal({ kind }: { readonly kind: string }): boolean {
  return internalKinds.has(kind);
}
