// The surroundings of a command that runs as a part of a transaction or script. transactions/
// provides them, on the leader or on the client's own node.

import type { KvorumError } from '../base/errors.ts';
import type { Slot } from '../base/ids.ts';
import type { MaybePromise } from '../base/maybe-promise.ts';
import type { Execution, GetOutcome, WriteOutcome, WriteRequest } from '../node/store.ts';
import type { ReplySize } from './replies/reply-size.ts';
import type { Journal } from './transactions/journal.ts';

export interface ProgramContext {
  readonly keys: ProgramKeys;
  readonly journal: Journal;
  readonly replySize: ReplySize;
  /**
   * Whether a command may use a worker thread or other nodes. If not, it throws DECLINED instead,
   * because the leader executes nothing else meanwhile.
   */
  readonly mayWait: boolean;
  /** Whether `maxmemory` was reached when the client's node received the program. */
  readonly isOutOfMemory: boolean;
  /**
   * The 48-bit seed of the next script or random command. It is the same in each run of a program,
   * so that a repeated run uses the keys that were loaded for it.
   */
  seed: number;
  /** The subscriptions on the client's node (Channels.summary()); by default those of this node. */
  readonly subscriptions?: Buffer | undefined;
  /** For a single blocking command: whether it runs for the first time, or as a waiter. */
  readonly blocking?: 'first' | 'waiting' | undefined;
}

/** The keys of one keyspace, with the writes that the program has made so far. */
export interface ProgramKeys {
  wallMs(): number;
  get(key: Buffer): MaybePromise<GetOutcome>;
  write(request: WriteRequest): MaybePromise<WriteOutcome>;
  /** Returns the reason why the program cannot use the slot, if any. May throw DECLINED. */
  refusalOf(slot: Slot): KvorumError | undefined;
  /** Returns a function that undoes the writes made after this call. */
  checkpoint(): () => void;
  /**
   * Returns the leader's view of the keys, which collections need. Elsewhere it throws DECLINED.
   */
  onLeader(): Execution;
  /** Loads the keys of a command before it uses onLeader(), if a repetition would be slow. */
  prepare(args: readonly Buffer[]): Promise<void> | undefined;
}

/** The distance between the seeds of one program: 2^48 / φ, made odd. */
const SEED_STEP = 0x9e37_79b9_7f4b;

/** Returns the program's next seed. */
export function takeSeed(program: ProgramContext): number {
  const { seed } = program;
  program.seed = (seed + SEED_STEP) % 2 ** 48;
  return seed;
}

/** Thrown to abandon a run of a program that should run on another node. */
export const DECLINED = new Error('the program must run on another node');

/** Throws DECLINED if the command is about to wait while it holds up the leader. */
export function declineUnlessMayWait(program: ProgramContext | undefined): void {
  if (program?.mayWait === false) throw DECLINED;
}
