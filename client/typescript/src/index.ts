/** The TypeScript client for annal, a replicated event store. Start with connect(). */

export type { AppendOptions, MetadataHook } from "./append.js";
export { type CheckpointOptions, type Client, type ConnectOptions, connect } from "./client.js";
export type { Codec, Converter, EventsOf, Parsed, Schema } from "./codecs.js";
export type { Consistency, Options } from "./connection/requests.js";
export type { ConsumerOptions, FailureAction, FailurePolicy } from "./consumers/consumer.js";
export { type GroupOptions, type Handled, type Output, Park } from "./consumers/group-worker.js";
export type { ProcessOptions } from "./consumers/process.js";
export type { ConsumerStatus } from "./consumers/runner.js";
export type { TimerOptions } from "./consumers/timer-worker.js";
export type { DecideOptions, Fold } from "./decisions.js";
export type {
  ErasedField,
  Erasure,
  ErasureNode,
  ErasureStatus,
  HowToErase,
  ToErase,
} from "./erasure.js";
export {
  AccessDenied,
  AnnalError,
  CheckpointConflict,
  ClaimHeld,
  Closed,
  ConditionFailed,
  EventIdConflict,
  InvalidArgument,
  LeaseLost,
  NoLeader,
  NotFound,
  NotReady,
  OtherStore,
  Overloaded,
  Refused,
  StreamDeleted,
  StreamNotFound,
  Timeout,
  TooLarge,
  Unauthenticated,
  Unavailable,
  UnknownEventType,
  Unsupported,
  type Violation,
  WrongExpectedVersion,
} from "./errors.js";
export type {
  AnyEvents,
  Appended,
  Asked,
  Batch,
  Checkpoint,
  Condition,
  DataOf,
  EventOf,
  Expected,
  Life,
  Loaded,
  Made,
  NewCheckpoint,
  NewEvent,
  NewEventOf,
  NewEvents,
  Retention,
  Snapshot,
  StoredCheckpoint,
  StoredEvent,
  StreamInfo,
  TypeOf,
  Upcasters,
} from "./events.js";
export type {
  Ack,
  Acked,
  Delivered,
  Failure,
  FetchOptions,
  GroupAckOptions,
  GroupInfo,
  GroupKey,
  GroupPutOptions,
  GroupSettings,
  GroupStatus,
  Lease,
  UnparkOptions,
} from "./groups.js";
export { idFromName, newId } from "./ids.js";
export type { Names, Query, QueryItem } from "./query.js";
export { type PostgresConnection, type PostgresPool, postgresModel } from "./read-models/postgres-model.js";
export type { ReadModel } from "./read-models/read-model.js";
export type { SqlModelOptions } from "./read-models/sql-models.js";
export { type SqliteDatabase, sqliteModel } from "./read-models/sqlite-model.js";
export type { FollowOptions, ReadOptions } from "./reads.js";
export { type Envelope, type Renamed, withEnvelope } from "./registry.js";
export { type Tag, tagOf } from "./tags.js";
export { cancelTimer, setTimer, type TimerDue, type TimerEvent } from "./timers.js";
export type { Time } from "./times.js";
export type { OpenTelemetry } from "./tracing.js";
