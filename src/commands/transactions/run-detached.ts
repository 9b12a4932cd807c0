// Runs a command on collections outside of a node, on keys that the caller stores. `kvorum import`
// replays append-only files in this way, so that each command has only one implementation.

import { assert } from '../../base/assert.ts';
import { DEFAULT_ENCODING_LIMITS } from '../../datatypes/encoding-limits.ts';
import type { CollectionId } from '../../datatypes/envelope.ts';
import type { Change, LiveValue, StoredPages, WriteRequest } from '../../node/store.ts';
import { DEFAULT_RESP_LIMITS } from '../../server/resp/protocol/limits.ts';
import type { Call, Command } from '../command.ts';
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
/** What the handlers use of a server and a session. */
const SERVER = {
  // With this clock no time slice ends, so no handler pauses.
  clock: { monotonicMs: () => 0 },
  limits: DEFAULT_RESP_LIMITS,
  settings: { encodingLimits: DEFAULT_ENCODING_LIMITS },
};
const SESSION = { keyspace: 0, protocol: 2, account: { rights: { mayReadAllKeys: () => true } } };

/** The command must be one that always runs on the leader, and its arity must have been checked. */
export function runDetached(command: Command, args: readonly Buffer[], keys: DetachedKeys): Reply {
  assert(command.run?.isOnLeader === true, 'a detached command needs nothing but its keys');
  const execution = {
    nowMs: keys.nowMs,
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
  const programKeys = { onLeader: () => execution, prepare: () => undefined };
  const program = {
    keys: programKeys,
    journal: new Journal(NO_EFFECTS),
    replySize: new ReplySize(),
    seed: 0,
  };
  const reply = command.run({ args, server: SERVER, session: SESSION, program } as unknown as Call);
  assert(!(reply instanceof Promise), 'a command on collections is synchronous');
  return reply;
}
