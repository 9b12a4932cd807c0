// Tells what a command must wait for in the order of its connection (command-order.ts).

import { isBarrier, isMessage, keysOf } from '../../../commands/command-keys.ts';
import type { Claim } from './command-order.ts';
import type { Pending } from './pending-command.ts';

/**
 * A command with more arguments than this waits for all earlier commands, because checking each of
 * its keys would cost too much.
 */
const MANY_ARGUMENTS = 4_096;
const FREE: Claim = { kind: 'free' };
const QUEUED: Claim = { kind: 'queued' };
const TRANSACTION: Claim = { kind: 'transaction' };
const BARRIER: Claim = { kind: 'barrier' };
const MESSAGE: Claim = { kind: 'message' };

/**
 * Returns the command's ordering claim. Commands after MULTI are only queued, in order of
 * arrival.
 */
export function claimOf({ command, args, ordering, ticket }: Pending, isQueueing: boolean): Claim {
  if (command === undefined || (isQueueing && command.name !== 'multi')) return QUEUED;
  if (ordering === 'transaction') return ticket === undefined ? BARRIER : TRANSACTION;
  if (ticket !== undefined)
    return { kind: 'keyed', effect: 'ordered', keys: keysOf(command, args) };
  if (isBarrier(command)) return BARRIER;
  // A sharded channel is in the position of a key, but messages need not wait for each other.
  if (isMessage(command)) return MESSAGE;
  if (command.keys.first === 0 || command.docs.group === 'pubsub') return FREE;
  if (args.length > MANY_ARGUMENTS) return BARRIER;
  const effect = command.flags.includes('readonly') ? 'read' : 'write';
  return { kind: 'keyed', effect, keys: keysOf(command, args) };
}
