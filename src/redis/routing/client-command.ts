// The record of one command, from its arrival until its reply is written. It is its own entry in
// the order of its connection (command-order.ts) and among the replies (ordered-replies.ts), and
// its own proposal if it goes to the leader. ARCHITECTURE.md draws its stages under "The leader
// path".

import { assert } from '../../base/assert.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { Proposal } from '../../log/leader/proposals/proposal.ts';
import type { ReplyReceiver } from '../commands/command.ts';
import type { Reply } from '../commands/replies/reply.ts';
import type { ClientCall, ServerCommand } from '../server-state/client-call.ts';
import type { ResultHolder, ResultReservation } from '../server-state/result-memory.ts';
import type { PipelineSection } from './pipeline-section.ts';

export const NO_WORDS: readonly Buffer[] = [];
export const SILENCE: Reply = { kind: 'silence' };

type Stage =
  /** The command waits for earlier commands, or for the end of a pause. */
  | 'arrived'
  | 'running'
  /** It has had its effects. A long reply keeps it in this stage until the client has read it. */
  | 'answered'
  /** No command waits for it, and its reply waits only for the earlier replies. */
  | 'finished';

/** What a command must wait for; command-order.ts explains the claims. */
export type Claim =
  | Effect
  | 'sequenced'
  | 'transaction'
  | 'barrier'
  | 'query'
  | 'free'
  | 'modifier'
  | 'observer'
  | 'deferred'
  | 'queued';
export type Effect = 'read' | 'write' | 'ordered';

/** Consecutive commands on a key that may run together. */
export interface KeyGroup {
  readonly hash: number;
  readonly effect: Effect;
  /** Number of unfinished commands. Invariant: more than 0 while the group is reachable. */
  unfinished: number;
  /**
   * Commands that wait until this group is the first of its key; undefined once the group is the
   * first.
   */
  waiting: ClientCommand[] | undefined;
  latest: ClientCommand;
  next: KeyGroup | undefined;
  /** The next group in the same bucket of KeyGroups. */
  nextInBucket: KeyGroup | undefined;
}

/** A function that waits for the earlier replies, such as to send an invalidation. */
export interface Callback {
  readonly stage: 'callback';
  nextReply: ReplyEntry | undefined;
  fastPathEnd: number;
  run: (() => void) | undefined;
}

export type ReplyEntry = ClientCommand | Callback;

interface CommandOwner {
  /** Takes the reply of a command whose start has returned SENT. */
  onReply(command: ClientCommand, reply: MaybePromise<Reply>): void;
  /** See ClientCommand.noteEffects(). */
  onEffects(command: ClientCommand): void;
}

export class ClientCommand extends Proposal implements ReplyReceiver, ResultHolder {
  /** The command's row in the command table; undefined if it was rejected with `reply`. */
  readonly spec: ServerCommand | undefined;
  args: readonly Buffer[];
  /** The command's position in the order of arrival; 0 for a rejected command. */
  arrival = 0;
  /** The monotonic time at which the command began to wait for its start, or to run. */
  sinceMs = 0;
  /** What the handler sees of the command. It is set when the command has passed its checks. */
  call: ClientCall | undefined;
  /** The bytes of the shared budget that the command holds until it is answered. */
  reservedBytes = 0;
  /** The bytes that it reserves under `maxmemory` for the same time. */
  roomBytes = 0;

  // These fields belong to command-order.ts.
  claim: Claim = 'queued';
  keys = NO_WORDS;
  groups: KeyGroup | KeyGroup[] | undefined;
  isBehindFastPath = false;
  /** Whether the command is plain, and goes to the leader only to follow earlier commands. */
  isPlain = false;
  /** Whether instant-reads.ts can serve the command. */
  isInstantRead = false;
  /** Whether such a read goes to the leader nevertheless. */
  isBehindLeader = false;
  /** Set for an instant read of a collection; see findReadId(). */
  readId: number | undefined;
  /**
   * How many waits remain before the command may start: one for each key on which another group
   * runs first, and one if it must wait for the fast path.
   */
  waitsFor = 0;

  // These fields belong to deferred-commands.ts.
  section: PipelineSection | undefined;
  hasPendingEffects = false;
  /** Whether the handler must still wait for earlier commands. */
  isDeferred = false;

  // These fields belong to ordered-replies.ts.
  nextReply: ReplyEntry | undefined;
  /** Fast-path replies numbered below this value precede this reply. */
  fastPathEnd = 0;
  reply: Reply = null;
  /** Number of consecutive commands with this reply; more than 1 only for rejected commands. */
  count = 1;
  isSilent = false;
  protocol: 2 | 3 = 2;
  /** The pushed messages that follow the reply. */
  messages: Reply[] | undefined;
  /** Begins to write a long reply. It is called when all earlier replies are written. */
  writeLong: (() => void) | undefined;

  #stage: Stage = 'arrived';
  readonly #owner: CommandOwner;
  /** The memory of the query results in the reply. */
  #results: { readonly reservations: ResultReservation[]; bytes: number } | undefined;

  constructor(owner: CommandOwner, spec: ServerCommand | undefined, args: readonly Buffer[]) {
    super();
    this.#owner = owner;
    this.spec = spec;
    this.args = args;
  }

  get stage(): Stage {
    return this.#stage;
  }

  markRunning(): void {
    assert(this.#stage === 'arrived' && this.waitsFor === 0, 'a command starts once, in its turn');
    this.#stage = 'running';
  }

  onReply(reply: MaybePromise<Reply>): void {
    this.#owner.onReply(this, reply);
  }

  get resultBytes(): number {
    return this.#results?.bytes ?? 0;
  }

  holdResult(result: ResultReservation): void {
    this.#results ??= { reservations: [], bytes: 0 };
    this.#results.reservations.push(result);
    this.#results.bytes += result.bytes;
  }

  /** Call it when the reply is written or dropped. */
  releaseResults(): void {
    if (this.#results === undefined) return;
    for (const result of this.#results.reservations) result.release();
    this.#results = undefined;
  }

  /** Reports that the command has had all its effects, although its reply is not complete yet. */
  noteEffects(): void {
    this.#owner.onEffects(this);
  }

  /** Also waits for the earlier deferred commands, which have no place in the client queue. */
  override whenFirst(): Promise<void> | undefined {
    return this.section?.isHeld ? this.#whenReleasedAndFirst(this.section) : super.whenFirst();
  }

  async #whenReleasedAndFirst(section: PipelineSection): Promise<void> {
    await new Promise<void>((resolve) => section.afterRelease(resolve));
    await super.whenFirst();
  }

  markAnswered(reply: Reply): void {
    assert(this.#stage === 'running', 'a command has one reply');
    assert(this.isDone || this.state === 'preparing', 'no reply precedes the result of the leader');
    this.#stage = 'answered';
    this.reply = reply;
    if (this.#results === undefined) return;
    for (const result of this.#results.reservations) result.finish();
  }

  markFinished(): void {
    assert(this.#stage === 'answered', 'a command finishes once, after its reply');
    this.#stage = 'finished';
    this.args = NO_WORDS;
    this.keys = NO_WORDS;
    this.call = undefined;
  }
}
