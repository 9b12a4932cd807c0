// A command in the pipeline of a connection (pipeline.ts), from its arrival until its reply is
// written.

import type { Reply } from '../../../commands/replies/reply.ts';
import type { ServerCommand } from '../session/client-call.ts';
import type { Ticket } from '../session/command-sequence.ts';
import type { ScheduledCommand } from './command-order.ts';
import type { Ordering } from './command-ordering.ts';

/** Stands for the reply of a command that has taken the short path to the leader. */
export const SENT: Reply = { kind: 'silence' };

export interface Pending {
  /** The command to run; undefined if it was rejected with `reply`. */
  readonly command: ServerCommand | undefined;
  /** Grows with the order of arrival; 0 for an entry without a command. */
  number: number;
  args: readonly Buffer[];
  reply: Reply;
  /** The pushed messages that follow the reply. */
  messages: Reply[] | undefined;
  /** Set if the command keeps its order by going to the leader behind earlier commands. */
  ticket: Ticket | undefined;
  ordering: Ordering | undefined;
  /** The command's place in the order of its connection, unless it has finished at once. */
  scheduled: ScheduledCommand<Pending> | undefined;
  /** Fast-path replies numbered below this value precede this reply. */
  fastPathEnd: number;
  /** Bytes reserved in the shared budget, which are released if the command never starts. */
  reservedBytes: number;
  /**
   * The monotonic time at which the command began waiting to start; 0 if it did not have to wait.
   */
  queuedSinceMs: number;
  /** Writes a streamed reply once all earlier replies are written. */
  streamReply: (() => Promise<void>) | undefined;
  /** Number of consecutive commands with this reply; more than 1 only for rejected commands. */
  count: number;
  isStarted: boolean;
  /** Whether the command has its reply. A streamed reply is not done until it is written. */
  isSettled: boolean;
  isDone: boolean;
  isSilent: boolean;
  protocol: 2 | 3;
  /** Set if this entry is not a command but a callback that waits for the earlier replies. */
  run: (() => void) | undefined;
}

export function pendingOf(
  command: ServerCommand | undefined,
  args: readonly Buffer[],
  reply: Reply,
): Pending {
  return {
    command,
    number: 0,
    args,
    reply,
    messages: undefined,
    ticket: undefined,
    ordering: undefined,
    scheduled: undefined,
    fastPathEnd: 0,
    reservedBytes: 0,
    queuedSinceMs: 0,
    streamReply: undefined,
    count: 1,
    isStarted: false,
    isSettled: false,
    isDone: false,
    isSilent: false,
    protocol: 2,
    run: undefined,
  };
}

/** Whether `next` can share the previous entry because both are rejected in the same way. */
export function canJoin(previousReply: Pending, next: Pending): boolean {
  const { reply, isSilent, protocol } = next;
  if (!previousReply.isDone || previousReply.reply !== reply) return false;
  return previousReply.isSilent === isSilent && previousReply.protocol === protocol;
}

export function isRunning({ isSettled, isStarted }: Pending): boolean {
  return isStarted && !isSettled;
}
