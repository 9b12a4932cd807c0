// Runs a data command outside of a node, on keys that the caller stores. `kvorum import`
// replays append-only files in this way, so that each command has only one implementation.

import { assert } from '../../base/assert.ts';
import { DEFAULT_ENCODING_LIMITS } from '../../datatypes/encoding-limits.ts';
import type { CollectionId } from '../../datatypes/envelope.ts';
import { HeadCache } from '../../datatypes/head-cache.ts';
import type { StoredPages } from '../../protocol/execution.ts';
import type { GetRequest, LiveValue, WriteRequest } from '../../protocol/request.ts';
import type { Call } from '../call.ts';
import type { Command } from '../command.ts';
import type { Reply } from '../replies/reply.ts';
import { ReplySize } from '../replies/reply-size.ts';
import { Journal, NO_EFFECTS } from './journal.ts';

export interface DetachedKeys {
  readonly nowMs: number;
  get(key: Buffer): Pick<LiveValue, 'value' | 'expiresAt' | 'isCollection'> | undefined;
  /** Returns whether the key has changed. */
  write(request: WriteRequest): boolean;
  pagesOf(id: CollectionId): StoredPages;
}

/** What the handlers use of an environment and a caller. */
const ENVIRONMENT = {
  // With this clock no time slice ends, so no handler pauses.
  clock: { monotonicMs: () => 0 },
  limits: { inFlightMax: 1 },
  settings: { encodingLimits: DEFAULT_ENCODING_LIMITS },
};
const CALLER = { protocol: 2, account: { rights: { mayReadAllKeys: () => true } } };

/**
 * The command must need nothing but the keys of one keyspace, and its arity must have been checked.
 * A write reports no previous value, so the reply only shows whether the command has failed.
 */
export function runDetached(command: Command, args: readonly Buffer[], keys: DetachedKeys): Reply {
  assert(command.run !== undefined, 'a detached command has a handler');
  const execution = {
    nowMs: keys.nowMs,
    heads: new HeadCache(),
    pagesOf: (_: Buffer, id: CollectionId) => keys.pagesOf(id),
    peek: (key: Buffer) => keys.get(key),
    get(key: Buffer) {
      const value = keys.get(key);
      return value === undefined ? { kind: 'missing' } : { kind: 'found', values: [value] };
    },
    write: (request: WriteRequest) => ({ kind: keys.write(request) ? 'ok' : 'condition-failed' }),
  };
  const journal = new Journal(NO_EFFECTS);
  const transaction = {
    keys: {
      nowMs: () => keys.nowMs,
      get: ({ key }: GetRequest) => execution.get(key),
      write: execution.write,
      onLeader: () => execution,
      view: () => execution,
      prepare: () => undefined,
    },
    journal,
    replySize: new ReplySize(),
    seed: 0,
  };
  const reply = command.run({
    command,
    args,
    keyspace: 0,
    keys: transaction.keys,
    effects: journal,
    transaction,
    caller: CALLER,
    environment: ENVIRONMENT,
  } as unknown as Call);
  assert(!(reply instanceof Promise), 'a detached command is synchronous');
  return reply;
}
