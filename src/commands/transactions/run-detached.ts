// Runs a command on collections outside of a node, on keys that the caller stores. `kvorum import`
// replays append-only files in this way, so that each command has only one implementation.

import { assert } from '../../base/assert.ts';
import { DEFAULT_ENCODING_LIMITS } from '../../datatypes/encoding-limits.ts';
import type { CollectionId } from '../../datatypes/envelope.ts';
import { HeadCache } from '../../datatypes/head-cache.ts';
import type { StoredPages } from '../../protocol/execution.ts';
import type { Change, LiveValue, WriteRequest } from '../../protocol/request.ts';
import type { Call } from '../call.ts';
import type { Command } from '../command.ts';
import type { Reply } from '../replies/reply.ts';
import { ReplySize } from '../replies/reply-size.ts';
import { Journal } from './journal.ts';

export interface DetachedKeys {
  readonly nowMs: number;
  get(key: Buffer): Pick<LiveValue, 'value' | 'expiresAt' | 'isCollection'> | undefined;
  /** Returns whether the key has changed. */
  write(key: Buffer, change: Extract<Change, { kind: 'put' | 'delete' }>): boolean;
  pagesOf(id: CollectionId): StoredPages;
}

const NO_EFFECTS = { eventClasses: '', monitoredAddress: '', slowerThanUs: -1, isNoLoop: false };
/** What the handlers of collections use of an environment and a caller. */
const ENVIRONMENT = {
  // With this clock no time slice ends, so no handler pauses.
  clock: { monotonicMs: () => 0 },
  settings: { encodingLimits: DEFAULT_ENCODING_LIMITS },
};
const CALLER = { protocol: 2, account: { rights: { mayReadAllKeys: () => true } } };

/** The command must be one that always runs on the leader, and its arity must have been checked. */
export function runDetached(command: Command, args: readonly Buffer[], keys: DetachedKeys): Reply {
  assert(command.run?.isOnLeader === true, 'a detached command needs nothing but its keys');
  const execution = {
    nowMs: keys.nowMs,
    heads: new HeadCache(),
    pagesOf: (_: Buffer, id: CollectionId) => keys.pagesOf(id),
    get(key: Buffer) {
      const value = keys.get(key);
      return value === undefined ? { kind: 'missing' } : { kind: 'found', values: [value] };
    },
    write({ key, change }: WriteRequest) {
      assert(change.kind === 'put' || change.kind === 'delete', 'a collection is put or deleted');
      return { kind: keys.write(key, change) ? 'ok' : 'condition-failed' };
    },
  };
  const journal = new Journal(NO_EFFECTS);
  const transaction = {
    keys: { onLeader: () => execution, prepare: () => undefined },
    journal,
    replySize: new ReplySize(),
    seed: 0,
  };
  const call = { command, args, keyspace: 0, effects: journal, transaction };
  const reply = command.run({
    ...call,
    caller: CALLER,
    environment: ENVIRONMENT,
  } as unknown as Call);
  assert(!(reply instanceof Promise), 'a command on collections is synchronous');
  return reply;
}
