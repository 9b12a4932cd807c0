// Turns the order in a command's row (commands/traits.ts) into its claim in the order of its
// connection (command-order.ts), for the commands that do not go to the leader in their place.

import type { CommandSpec } from '../commands/command-spec.ts';
import { bytesOf } from '../commands/replies/reply.ts';
import type { KeyedOrder, KeylessOrder } from '../commands/traits.ts';
import type { Claim } from './client-command.ts';

/**
 * A command with more arguments than this waits for all earlier commands, because checking each of
 * its keys would cost too much.
 */
const MANY_ARGUMENTS = 4_096;
/** A larger command may not fit into a transaction, and gains little from sharing a commit. */
const SEQUENCED_BYTES_MAX = 1024 * 1024;

/**
 * Returns the claim for an order that ignores keys, and undefined for any other. Until the node is
 * ready, commands do not start in order, so none is deferred or counts on starting next.
 */
export function findKeylessClaim(
  order: KeyedOrder | KeylessOrder,
  isReady: boolean,
): Claim | undefined {
  switch (order) {
    case 'barrier':
    case 'query':
    case 'free':
    case 'observer':
      return order;
    case 'deferred':
      return isReady ? 'deferred' : 'free';
    case 'message':
      return isReady ? 'deferred' : 'observer';
    case 'reply-modifier':
      return isReady ? 'modifier' : 'free';
    case 'tracking-modifier':
      return isReady ? 'modifier' : 'barrier';
    default:
      order satisfies KeyedOrder;
      return undefined;
  }
}

/** Returns the claim of a command that waits for the earlier commands on its keys. */
export function claimOnKeys({ flags }: CommandSpec, args: readonly Buffer[]): Claim {
  if (args.length > MANY_ARGUMENTS) return 'barrier';
  return flags.includes('readonly') ? 'read' : 'write';
}

export function isTooLargeToSequence(args: readonly Buffer[]): boolean {
  return args.length > MANY_ARGUMENTS || bytesOf(args) > SEQUENCED_BYTES_MAX;
}
