// The answers of the API, as far as the pages read them. /docs describes them.

export interface Session {
  no_records: string | null;
  no_changes: string | null;
}

export interface Page<T> {
  items: T[];
  total: number;
}

export interface Done {
  command: string;
  warnings?: string[];
}

export interface Written extends Done {
  topic: string;
  partition: number;
  base_offset: number;
}

export interface Verdict {
  ok: boolean;
  blocked_by: { reason: string; message: string }[];
}

interface Partitions {
  count: number;
  first: string[];
}

export interface NodeStatus {
  id: number;
  address: string | null;
  rack: string | null;
  state: string;
  cause: string | null;
  cordoned: boolean;
  set_aside: { sickness: string } | null;
  replicas: number;
  leaderships: number;
  leaderships_away: number;
  ready: Verdict;
  healed: Verdict;
  safe_to_stop: Verdict;
  report: { version: string; at_ms: number; uptime_ms: number; remote?: Remote; tables?: TableStatus[] } | null;
}

export interface Remote {
  has_bucket: boolean;
  is_stopped: boolean;
  catalog: number | null;
  bucket_bytes: number;
  local_bytes: number;
  waiting_bytes: number;
  lag_ms: number;
  full_in_ms: number | null;
  failure: string | null;
  gaps: unknown[];
  held_back: unknown[];
}

export interface MirrorStatus {
  name: string;
  /** How many are in each state. */
  partitions: Record<string, number>;
  lag_offsets: number;
  lag_ms: number | null;
  offsets_age_ms: number | null;
  missed_offsets: number;
  obstacle: string | null;
}

export interface TableStatus extends Record<"lag_offsets" | "complete_at_ms" | "rows" | "files" | "bytes" | "rejected_records" | "missed_offsets", number> {
  topic: string;
  location: string;
  trouble: { is_stopped: boolean; reason: string; advice: string } | null;
  upkeep_failure: string | null;
}

export interface Transaction {
  transactional_id: string;
  state: string;
  producer_id: number;
  producer_epoch: number;
  timeout_ms: number;
  started: string | null;
  partitions: string[];
}

export interface TeamUse {
  used: number;
  limit: number | null;
}

export interface TeamStatus extends Record<"partitions" | "bytes" | "groups" | "connections", TeamUse> {
  name: string;
  prefix: string;
  users: string[];
  outside_bounds: string[];
}

export interface Status {
  cluster_id: string | null;
  answered_by: number;
  current: Verdict;
  healed: Verdict;
  nodes: NodeStatus[];
  quorum: { leader: number | null; term: number; voters: { id: number }[]; missing: number[] };
  work: {
    kind: string;
    node: number;
    partitions: Partitions;
    bytes_left: number | null;
    time_left_ms: number | null;
    blocked_by: Verdict["blocked_by"];
  }[];
  mirrors?: MirrorStatus[];
  teams?: TeamStatus[];
  hanging_transactions: { topic: string; partition: number; since_ms: number; abort: string }[];
  elections: {
    at_ms: number;
    term: number | null;
    partitions: Partitions | null;
    from: number | null;
    to: number | null;
    cause: string;
  }[];
}

export interface Finding {
  level: "ok" | "warning" | "problem";
  check: string;
  message: string;
  advice: string | null;
}

export interface Traffic {
  records_in_per_s: number;
  bytes_in_per_s: number;
  bytes_out_per_s: number;
  bytes: number;
}

export interface Lag {
  lag_records: number | null;
  lag_seconds: number | null;
  members: number;
  /** Null if the lag may count a topic that is not for this person. */
  partitions_not_counted: number | null;
}

export interface Figures<T> {
  now: T | null;
  hour: { end_ms: number; step_ms: number; series: Record<keyof T, (number | null)[]> };
  not_answered: number[];
}

export interface Activity extends Figures<Traffic> {
  nodes: { node: number; now: Traffic | null; disk_bytes: number; disk_free_bytes: number; days_left: number | null }[];
}

export interface Topic {
  topic: string;
  id: string;
  internal: boolean;
  partitions: number;
  replicas: number;
  under_replicated: number;
  leaderless: number;
  bucket: Bucket | null;
  now: Traffic | null;
}

export interface Mirror {
  mirror: string;
  state: "copying" | "paused" | "held" | "sealed" | "orphaned";
  lag_offsets: number | null;
  lag_seconds: number | null;
}

export interface Bucket {
  bytes: number;
  uploaded_ms: number | null;
}

export interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  isr: number[];
  start: number | null;
  end: number | null;
}

export interface Setting {
  key: string;
  value: string | null;
  source: string;
  read_only: boolean;
  counts: string | null;
}

export interface Forecast extends Done {
  lines: string[];
  loses_records: boolean;
}

export interface Change {
  change: number;
  time: string;
  user: string;
  resource: string;
  key: string;
  old: string | null;
  new: string | null;
}

/** Bytes under a name: as text or in hexadecimal, with their whole size if they were cut. */
export type Named<N extends string> = { [K in N | `${N}_hex`]?: string | null } & { [K in `${N}_bytes`]?: number };

/** The schema that a key or value names. */
export interface SchemaName {
  id?: number;
  guid?: string;
  type?: string;
  name?: string;
}

/** The pages read the decoded JSON as text, and not under `N_decoded`, where the browser has rounded its numbers. */
type Decoded<N extends string> = { [K in `${N}_json` | `${N}_error`]?: string } & { [K in `${N}_schema`]?: SchemaName };

export interface KafkaRecord extends Named<"key">, Named<"value">, Decoded<"key">, Decoded<"value"> {
  topic: string;
  partition: number;
  offset: number;
  timestamp: string;
  headers: (Named<"name"> & Named<"value">)[];
  headers_left_out?: number;
}

export interface Found {
  records: KafkaRecord[];
  complete: boolean;
  reason: string | null;
  partitions: number;
  partitions_complete: number;
  offsets: number;
  offsets_searched: number;
  offsets_held_back: number;
  notes: string[];
  hints: string[];
  failures: string[];
  next?: string | null;
  after?: (number | null)[];
  skipped?: boolean;
  command?: string;
}

export interface VersionName {
  subject: string;
  version: number;
}

export interface Version extends VersionName {
  id: number;
  type: string;
  deleted: boolean;
}

export interface Rules {
  compatibility: string;
  source: "subject" | "default";
  mode: string | null;
}

export interface Subject extends Rules {
  versions: number[];
  deleted: number[];
}

export interface Schema extends Version, Done {
  guid: string | null;
  schema: string;
  lines: string[];
  references: (VersionName & { name: string })[];
  referenced_by: VersionName[];
}

export interface Difference extends Done, Record<"lines" | "backward" | "forward", string[]> {
  warnings: string[];
  old: number;
  new: number;
}

export interface Checked extends Done {
  reasons: string[];
  warnings: string[];
  compatible: boolean;
  latest: number | null;
}

export interface Group {
  group: string;
  type: string | null;
  state: string | null;
  lag: number | null;
  deleted_unread: number | null;
  now: Lag | null;
}

export interface GroupDetail extends Group, Figures<Lag> {
  assignor: string;
  member_count: number;
  members: { member: string; client_id: string; host: string; partitions: number; active?: string[]; standby?: string[] }[];
  topics: string[];
  total: number;
  partitions: {
    topic: string;
    partition: number;
    committed: number | null;
    end: number | null;
    lag: number | null;
    deleted_unread: number | null;
    client_id: string | null;
    /** The rest is of share groups. */
    oldest_age_ms?: number | null;
    held?: number;
    delayed?: number;
    expired?: number;
    given_up?: number;
    waiting?: number;
    next_due_ms?: number | null;
    blocked?: number;
    dead_letter_error?: string | null;
  }[];
  record_ranges: number;
  records: {
    topic: string;
    partition: number;
    first: number;
    last: number;
    state: "available" | "held" | "delayed" | "archiving";
    attempts: number;
    left_ms: number | null;
    member: string | null;
    client_id: string | null;
  }[];
}

export interface Redriven extends Done {
  items: { topic: string; partition: number; originals: number; copies: number; missing: number; later: number }[];
}

export interface ChangedJobs extends Done {
  items: { topic: string; partition: number; first: number; last: number; result: string }[];
}

export interface Place {
  topic: string;
  partition: number;
  offset: number;
  key: string | null;
}

export interface Waiting {
  items: (Place & { due_ms: number })[];
  not_listed: number;
}

export interface DeadLetter extends Place {
  dead_letter: string;
  at_ms: number;
  attempts: number | null;
  reason: string | null;
  missing: boolean;
}

export interface DeadLetters {
  topic: string | null;
  items: DeadLetter[];
  complete: boolean;
}

export interface Client extends Record<"instance" | "client_id" | "software" | "version" | "principal" | "host", string> {
  node: number;
  connected: boolean;
  pushed_ago_ms: number | null;
  latency_ms: number | null;
  errors: number | null;
}

export interface UserTraffic extends Record<"connections" | "bytes_in_per_second" | "bytes_out_per_second" | "bytes_in" | "bytes_out", number> {
  user: string | null;
  team: string | null;
}

export interface Moves extends Done, Page<{ topic: string; partition: number; committed: number | null; new: number }> {
  records_to_read: number;
  records_again: number;
  records_skipped: number;
  partitions_without_commit: number;
}

export interface User {
  user: string;
  /** The iterations of each. */
  mechanisms: Record<string, number>;
}

export type Acl = Record<"permission" | "principal" | "host" | "operation" | "resource_type" | "pattern" | "name", string>;

export interface Quota {
  /** Null is the default. */
  entity: Record<string, string | null>;
  key: string;
  value: number;
}
