// Commands that transfer values between keys, keyspaces or servers: RENAME, RENAMENX, COPY, MOVE,
// DUMP, RESTORE, and RESTORE-ASKING, which a Redis Cluster node sends for MIGRATE.
//
// RENAME and COPY are atomic while there is a majority. separate-steps.ts has the other cases,
// and move.ts has MOVE.

import type { KeyspaceNumber } from '../../../base/ids.ts';
import { integer64 } from '../../../base/integer64.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { databaseOf } from '../../../dynamo/protocol/keyspace.ts';
import { type CollectionKeys, onLeader, runAtomically } from '../access/collection-keys.ts';
import { recordHitOrMiss } from '../access/key-access.ts';
import type { Call } from '../call.ts';
import { type Command, commandGroup, type Handler } from '../command.ts';
import { oneKey, twoKeys } from '../key-specs.ts';
import { wordAt } from '../logged-words.ts';
import { NOT_AN_INTEGER, SYNTAX_ERROR } from '../replies/error-replies.ts';
import { error, OK, type Refused, type Reply } from '../replies/reply.ts';
import { SELF_ROUTING } from '../trait-families.ts';
import { dump, restore } from './dump.ts';
import { moveKey } from './move.ts';
import { copyInSteps, NO_SUCH_KEY, publishRename, renameInSteps } from './separate-steps.ts';

/** COPY has more words only with the option DB. */
const COPY_WORDS_MAX = 4;

const SAME_KEY_ERROR = error('ERR source and destination objects are the same');
const MOVE_REFUSED = error('ERR MOVE is not allowed in cluster mode');
const RESTORE = {
  arity: -4,
  keys: oneKey('OW update'),
  traits: { ...SELF_ROUTING, dependsOn: 'all-encodings' },
  categories: '@keyspace @write @slow @dangerous',
  syntax: 'key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]',
  complexity: 'O(N) for a value of N bytes',
  run: restore,
} as const;

export const TRANSFER_COMMANDS: readonly Command[] = commandGroup('generic', [
  {
    name: 'rename',
    arity: 3,
    flags: 'write',
    keys: twoKeys('RW access delete', 'OW update'),
    traits: { ...SELF_ROUTING, writesInSteps: true },
    syntax: 'key newkey',
    summary: 'Moves a value to another key.',
    since: '1.0.0',
    run: renaming('replace'),
  },
  {
    name: 'renamenx',
    arity: 3,
    flags: 'write fast',
    keys: twoKeys('RW access delete', 'OW insert'),
    traits: { ...SELF_ROUTING, writesInSteps: true },
    syntax: 'key newkey',
    summary: 'Moves a value to another key unless that key exists; returns 1 if moved.',
    since: '1.0.0',
    run: renaming('if-absent'),
  },
  {
    name: 'copy',
    arity: -3,
    flags: 'write denyoom',
    keys: twoKeys('RO access', 'OW update'),
    traits: {
      ...SELF_ROUTING,
      order: (args) => (args.length <= COPY_WORDS_MAX ? 'sequenced' : 'exclusive'),
      namedDatabases: (args) => args.filter((_, at) => at > 2 && wordAt(args, at - 1) === 'db'),
      crossesKeyspaces: true,
    },
    syntax: 'source destination [DB destination-db] [REPLACE]',
    summary: 'Copies a value to another key; returns 1 if copied.',
    since: '6.2.0',
    complexity: 'O(N) for a value of N bytes',
    run: copy,
  },
  {
    name: 'move',
    arity: 3,
    flags: 'write fast',
    keys: oneKey('RW access update'),
    traits: {
      ...SELF_ROUTING,
      order: 'exclusive',
      namedDatabases: (args) => args.slice(2),
      writesInSteps: true,
      crossesKeyspaces: true,
    },
    syntax: 'key db',
    summary: 'Moves a key to another keyspace unless it exists there; returns 1 if moved.',
    since: '1.0.0',
    complexity: 'O(N) for a value of N bytes',
    run: moveToKeyspace,
  },
  {
    name: 'dump',
    arity: 2,
    flags: 'readonly',
    keys: oneKey('RO access'),
    traits: { ...SELF_ROUTING, readsAnyCollection: true },
    tips: 'nondeterministic_output',
    syntax: 'key',
    summary: 'Serializes a value for RESTORE, in the format of Redis.',
    since: '2.6.0',
    complexity: 'O(N) for a value of N bytes',
    run: dump,
  },
  {
    ...RESTORE,
    name: 'restore',
    flags: 'write denyoom',
    summary: 'Sets a key from the output of DUMP, produced by Kvorum or Redis.',
    since: '2.6.0',
  },
  {
    ...RESTORE,
    name: 'restore-asking',
    flags: 'write denyoom asking',
    summary: 'The variant of RESTORE that a Redis Cluster node sends for MIGRATE.',
    since: '3.0.0',
  },
]);

function renaming(mode: 'replace' | 'if-absent'): Handler {
  const onlyIfAbsent = mode === 'if-absent';
  const renameOnLeader = onLeader((call, keys) => {
    const [, from, to] = call.args as readonly [Buffer, Buffer, Buffer];
    if (!hasSource(keys, from)) return NO_SUCH_KEY;
    if (onlyIfAbsent && keys.peek(to) !== undefined) return 0;
    if (from.equals(to)) return OK;
    keys.rename(from, to);
    publishRename(keys, call);
    return onlyIfAbsent ? 1 : OK;
  });
  return (call) => {
    if (call.transaction !== undefined) return renameOnLeader(call);
    return runAtomically(call, () => renameInSteps(call, onlyIfAbsent));
  };
}

/** Ends the command if the key has siblings that cannot be merged. */
function hasSource(keys: CollectionKeys, key: Buffer): boolean {
  return keys.peek(key)?.isCollection === true || keys.peekString(key) !== undefined;
}

function copy(call: Call): MaybePromise<Reply> {
  const { args } = call;
  const [, from, to] = args as readonly [Buffer, Buffer, Buffer];
  let { keyspace } = call;
  let replaces = false;
  for (let at = 3; at < args.length; at++) {
    const word = (args[at] as Buffer).toString('latin1').toLowerCase();
    if (word === 'replace') replaces = true;
    else if (word === 'db' && at + 1 < args.length) {
      const parsed = parseKeyspace(call, args[++at]);
      if (typeof parsed !== 'number') return parsed.refused;
      keyspace = parsed;
    } else return SYNTAX_ERROR;
  }
  if (keyspace === call.keyspace && from.equals(to)) return SAME_KEY_ERROR;
  const inSteps = () => copyInSteps(call, { keyspace, key: to, replaces });
  if (keyspace !== call.keyspace) return inSteps();
  if (call.transaction === undefined) return runAtomically(call, inSteps);
  return onLeader((_, keys) => {
    const isFound = hasSource(keys, from);
    recordHitOrMiss(call, from, isFound ? 'found' : 'missing');
    if (!isFound || (!replaces && keys.peek(to) !== undefined)) return 0;
    keys.copy(from, to);
    keys.publish('new', to);
    keys.publish('copy_to', to);
    return 1;
  })(call);
}

function parseKeyspace({ environment }: Call, word: Buffer | undefined): KeyspaceNumber | Refused {
  const number = integer64(word);
  if (number === undefined) return { refused: NOT_AN_INTEGER };
  const found = environment.node.keyspaces.find((each) => BigInt(databaseOf(each)) === number);
  return found?.number ?? { refused: error('ERR DB index is out of range') };
}

function moveToKeyspace(call: Call): MaybePromise<Reply> {
  if (call.environment.isSingleSlot) return MOVE_REFUSED;
  const keyspace = parseKeyspace(call, call.args[2]);
  if (typeof keyspace !== 'number') return keyspace.refused;
  if (keyspace === call.keyspace) return SAME_KEY_ERROR;
  return moveKey(call, keyspace);
}
