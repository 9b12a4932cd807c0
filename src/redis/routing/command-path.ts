// Chooses the path of a client's command from the traits in its row (commands/traits.ts), its
// arguments, and its place in the pipeline. route-command.ts then takes that path.

import type { KeyspaceNumber } from '../../base/ids.ts';
import type { Store } from '../../cluster/node/store.ts';
import { TRANSACTION_BYTES_MAX } from '../../dynamo/protocol/execution.ts';
import { keyspaceAt } from '../../dynamo/protocol/keyspace.ts';
import { isOnOneString } from '../commands/command-keys.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { bytesOf } from '../commands/replies/reply.ts';
import { resolveTrait } from '../commands/traits.ts';
import type { ClientCommand } from './client-command.ts';

type ChosenPath =
  /** The handler runs on this node, with quorum requests if it has keys. */
  | 'node'
  /** Like `node`, but after the earlier commands of the client queue. */
  | 'node-in-turn'
  /** This node reads a collection or several keys, and proves that the read is atomic. */
  | 'instant-read'
  | 'leader'
  | 'blocking'
  | 'script'
  /** The leader runs it, or this node if there is no majority. */
  | 'leader-preferred'
  /** This node also takes over if the command is too large, or if no leader runs it. */
  | 'leader-optional'
  /** Like `leader-optional`, and it may run beside the plain commands of other replica groups. */
  | 'leader-plain';

interface RoutedCall {
  readonly command: CommandSpec;
  readonly args: readonly Buffer[];
  readonly keyspace: KeyspaceNumber;
  readonly store: Pick<Store, 'keyspaces'>;
}

type QueuePlace = Pick<
  ClientCommand,
  'claim' | 'countEarlier' | 'isBehindLeader' | 'isInstantRead' | 'isPlain'
>;

/** A command such as MSET is atomic up to as many keys as a transaction can have commands. */
const ATOMIC_KEYS_MAX = 100_000;

/** `place` is undefined if the command has no place in the client queue of its connection. */
export function choosePath(
  call: RoutedCall,
  place: QueuePlace | undefined,
  mayReadInstantly: boolean,
): ChosenPath {
  const { args, command } = call;
  const { mayBlock, order, path } = command.traits;
  if (path === 'node' || path === 'script') return path;
  if (mayReadInstantly && place?.isInstantRead && !place.isBehindLeader) return 'instant-read';
  if (path === 'leader') return mayBlock?.(args) ? 'blocking' : 'leader';
  if (place?.claim === 'sequenced') return chooseSequencedPath(call, place);
  if (isOnOneString(command, args)) {
    const usesLeader = place !== undefined || resolveTrait(order, args) === 'leader';
    return usesLeader ? 'leader-preferred' : 'node';
  }
  return path === 'separable' && mayRunAtomically(call) ? 'leader-optional' : 'node';
}

/** Returns a path that stays behind all earlier commands of the client queue. */
function chooseSequencedPath(call: RoutedCall, place: QueuePlace): ChosenPath {
  if (place.isPlain) return 'leader-plain';
  const { traits } = call.command;
  const order = resolveTrait(traits.order, call.args);
  if (order === 'leader' || order === 'plain') return 'leader-preferred';
  // Any other command chooses its own path, unless it can share a commit with earlier commands.
  const usesLeader =
    traits.path === 'separable' ? mayRunAtomically(call) : place.countEarlier() > 0;
  return usesLeader ? 'leader-optional' : 'node-in-turn';
}

/** Whether a separable command should run as a transaction, instead of key by key. */
function mayRunAtomically({ args, command, keyspace, store }: RoutedCall): boolean {
  if (keyspaceAt(store.keyspaces, keyspace)?.order === 'key') return false;
  if (args.length - 1 > ATOMIC_KEYS_MAX * command.keys.step) return false;
  return bytesOf(args) <= TRANSACTION_BYTES_MAX;
}
