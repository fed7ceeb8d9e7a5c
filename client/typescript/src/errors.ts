/** The error classes. `code` is the protocol's error code, and `fields` holds all fields of the node's error. */

import { shareClasses } from "./copies.js";
import type { StoredEvent } from "./events.js";

type Fields = Readonly<Record<string, unknown>>;

/** An expectation that failed. */
export interface Violation {
  stream: string;
  expected: number | string;
  /** The stream's version, or 0 if it has no events. */
  actual: number;
  state: "none" | "live" | "deleted" | "tombstoned";
}

/** The base class of all errors from a node or from this client. */
export class AnnalError extends Error {
  /** @internal */
  static readonly code: string = "ERROR";
  readonly code: string;
  /**
   * True if the write may have been stored, or may still be. You can safely append the same event objects again,
   * because they keep their IDs.
   */
  outcomeUnknown: boolean;

  constructor(
    message: string,
    readonly fields: Fields = {},
    /** For WrongExpectedVersion and ConditionFailed: the conflicting events, oldest first, up to 64 KiB. */
    readonly events: readonly StoredEvent[] = [],
  ) {
    super(message);
    this.code = typeof fields.code === "string" ? fields.code : new.target.code;
    this.outcomeUnknown = false;
    // An error that nobody catches is printed with all that can be enumerated, and the message says the same.
    Object.defineProperties(this, { fields: { enumerable: false }, events: { enumerable: false } });
  }

  protected number(name: string): number {
    return typeof this.fields[name] === "number" ? this.fields[name] : 0;
  }

  protected text(name: string): string {
    return typeof this.fields[name] === "string" ? this.fields[name] : "";
  }
}

/** The request is invalid and had no effect. */
export class InvalidArgument extends AnnalError {
  /** @internal */
  static override readonly code: string = "INVALID_ARGUMENT";
  /** The path of the invalid argument, such as "events[2].type". */
  get argument(): string {
    return this.text("argument");
  }
}

/** An event, append or message exceeds its size limit. Nothing was written. */
export class TooLarge extends AnnalError {
  /** @internal */
  static override readonly code: string = "TOO_LARGE";
}

/** The node is too old for this client, or does not support this feature. The request was not sent. */
export class Unsupported extends AnnalError {
  /** @internal */
  static override readonly code: string = "UNSUPPORTED";
}

/** The base class of rejected writes. Nothing was written, unless `outcomeUnknown` is true. */
export class Refused extends AnnalError {
  /** @internal */
  static override readonly code: string = "REFUSED";
}

/** A stream is not at the expected version. `violations` lists the mismatches, and `events` the unseen events. */
export class WrongExpectedVersion extends Refused {
  /** @internal */
  static override readonly code: string = "WRONG_EXPECTED_VERSION";
  get violations(): Violation[] {
    return (this.fields.violations ?? []) as Violation[];
  }
}

/** An event matches the append's condition. It is at `position`, and is the first of `events`. */
export class ConditionFailed extends Refused {
  /** @internal */
  static override readonly code: string = "CONDITION_FAILED";
  /** The index of the condition that failed. */
  get index(): number {
    return this.number("index");
  }
  get position(): number {
    return this.number("position");
  }
}

/** Only some of the append's IDs are already stored, or they are stored in another order or stream. */
export class EventIdConflict extends Refused {
  /** @internal */
  static override readonly code: string = "EVENT_ID_CONFLICT";
}

/** The stored checkpoint is not at the expected position, or has a higher epoch. */
export class CheckpointConflict extends Refused {
  /** @internal */
  static override readonly code: string = "CHECKPOINT_CONFLICT";
  get consumer(): string {
    return this.text("consumer");
  }
  get position(): number {
    return this.number("position");
  }
  get epoch(): number {
    return this.number("epoch");
  }
}

/** Another process has claimed this consumer. */
export class ClaimHeld extends Refused {
  /** @internal */
  static override readonly code: string = "CLAIM_HELD";
}

/** The lease no longer holds all events that the append acknowledges, or its group was reset or deleted. */
export class LeaseLost extends Refused {
  /** @internal */
  static override readonly code: string = "LEASE_LOST";
  get group(): string {
    return this.text("group");
  }
  get lease(): string {
    return this.text("lease");
  }
}

/** The URL has no credentials, or they are no longer valid. */
export class Unauthenticated extends AnnalError {
  /** @internal */
  static override readonly code: string = "UNAUTHENTICATED";
}

/** The caller lacks the grant `needs` for the named stream or consumer. */
export class AccessDenied extends AnnalError {
  /** @internal */
  static override readonly code: string = "ACCESS_DENIED";
  get needs(): string {
    return this.text("needs");
  }
  get stream(): string {
    return this.text("stream");
  }
  get consumer(): string {
    return this.text("consumer");
  }
}

/** The event, checkpoint, snapshot, stream, consumer group or node does not exist. */
export class NotFound extends AnnalError {
  /** @internal */
  static override readonly code: string = "NOT_FOUND";
}

export class StreamNotFound extends NotFound {
  /** @internal */
  static override readonly code: string = "STREAM_NOT_FOUND";
  get stream(): string {
    return this.text("stream");
  }
}

export class StreamDeleted extends StreamNotFound {
  /** @internal */
  static override readonly code: string = "STREAM_DELETED";
}

/** The cluster is temporarily unavailable. Check `outcomeUnknown`, and retry later. */
export class Unavailable extends AnnalError {
  /** @internal */
  static override readonly code: string = "UNREACHABLE";
  constructor(message: string, fields: Fields = {}, events: readonly StoredEvent[] = []) {
    super(message, fields, events);
    this.outcomeUnknown = fields.outcome === "unknown";
  }
}

/** The call's deadline has passed. */
export class Timeout extends Unavailable {
  /** @internal */
  static override readonly code: string = "TIMEOUT";
}

/** The cluster has no leader, because a majority is unreachable or an election is in progress. */
export class NoLeader extends Unavailable {
  /** @internal */
  static override readonly code: string = "NO_LEADER";
}

export class Overloaded extends Unavailable {
  /** @internal */
  static override readonly code: string = "OVERLOADED";
}

/** No node reached the requested position in time. */
export class NotReady extends Unavailable {
  /** @internal */
  static override readonly code: string = "NOT_READY";
}

/** The store was restored or recreated, so earlier positions are no longer valid. */
export class OtherStore extends AnnalError {
  /** @internal */
  static override readonly code: string = "OTHER_STORE";
}

/** A decision or a consumer has met an event whose type is not registered. */
export class UnknownEventType extends AnnalError {
  /** @internal */
  static override readonly code: string = "UNKNOWN_EVENT_TYPE";
  get type(): string {
    return this.text("type");
  }
  get position(): number {
    return this.number("position");
  }
}

/** The client is closed. */
export class Closed extends AnnalError {
  /** @internal */
  static override readonly code: string = "CLOSED";
}

const CLASSES = {
  InvalidArgument,
  TooLarge,
  Unsupported,
  Refused,
  WrongExpectedVersion,
  ConditionFailed,
  EventIdConflict,
  CheckpointConflict,
  ClaimHeld,
  LeaseLost,
  Unauthenticated,
  AccessDenied,
  NotFound,
  StreamNotFound,
  StreamDeleted,
  Unavailable,
  Timeout,
  NoLeader,
  Overloaded,
  NotReady,
  OtherStore,
  UnknownEventType,
  Closed,
};

// Generated from openapi.json by `make docs`.
const BY_CODE = new Map<unknown, typeof AnnalError>([
  ["INVALID_ARGUMENT", InvalidArgument],
  ["UNAUTHENTICATED", Unauthenticated],
  ["ACCESS_DENIED", AccessDenied],
  ["UNKNOWN_METHOD", Unsupported],
  ["STREAM_NOT_FOUND", StreamNotFound],
  ["NOT_FOUND", NotFound],
  ["WRONG_EXPECTED_VERSION", WrongExpectedVersion],
  ["CONDITION_FAILED", ConditionFailed],
  ["EVENT_ID_CONFLICT", EventIdConflict],
  ["CHECKPOINT_CONFLICT", CheckpointConflict],
  ["LEASE_LOST", LeaseLost],
  ["CLAIM_HELD", ClaimHeld],
  ["STREAM_DELETED", StreamDeleted],
  ["STREAM_TOMBSTONED", StreamDeleted],
  ["TOO_LARGE", TooLarge],
  ["NOT_LEADER", NoLeader],
  ["INTERNAL", AnnalError],
  ["NO_LEADER", NoLeader],
  ["OVERLOADED", Overloaded],
  ["NOT_READY", NotReady],
  ["SHUTTING_DOWN", Unavailable],
  ["TIMEOUT", Timeout],
]);

shareClasses({ AnnalError, ...CLASSES });
Object.defineProperty(AnnalError.prototype, "name", { value: "AnnalError" });
for (const [name, kind] of Object.entries(CLASSES)) {
  Object.defineProperty(kind.prototype, "name", { value: name }); // also where the program is minified
}

/**
 * The error that a node answered.
 * @internal
 */
export function errorOfAnswer(answer: unknown, events: readonly StoredEvent[] = []): AnnalError {
  const fields = (typeof answer === "object" && answer ? answer : { code: "INTERNAL", message: answer }) as Fields;
  const kind = BY_CODE.get(fields.code) ?? AnnalError;
  return new kind(String(fields.message ?? fields.code), fields, events);
}
