// Writes that depend on the value of a key: SET with IFEQ, IFNE, IFDEQ or IFDNE, DELEX and DELIFEQ,
// and DIGEST, whose reply stands for a value in a condition. With several siblings, the newest is
// compared.
//
// SET … IFEQ is a read followed by a write on the condition that nothing was written in between,
// and is retried otherwise. The other writes run on the leader, where nothing can come in between.

import { xxh3 } from '../../datatypes/strings/xxh3.ts';
import { consistentReadLevel, findKeyspaceByNumber } from '../../protocol/keyspace.ts';
import type { PutExpiry } from '../../protocol/request.ts';
import { type CollectionKeys, onLeader, runAtomically } from '../access/collection-keys.ts';
import { KeyAccess, newestOf, readErrorReply } from '../access/key-access.ts';
import { fail, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { isFailedWrite, readFailedReply, writeFailedReply } from '../replies/error-replies.ts';
import { error, OK, type Reply } from '../replies/reply.ts';

/**
 * Maximum number of attempts. A retry can write only if another client wrote the same value again.
 */
const ATTEMPTS_MAX = 100;
export const TOO_BUSY = error('TRYAGAIN the key changes too often: nothing was written');
const DIGEST_CHARACTERS = 16;
const BAD_DIGEST = error(`ERR must be exactly ${DIGEST_CHARACTERS} hexadecimal characters`);
export const COMPARISONS_SYNTAX = 'IFEQ value | IFNE value | IFDEQ digest | IFDNE digest';

/** Compares the value of a key, or the digest of that value, with an operand. */
export interface Comparison {
  readonly name: 'ifeq' | 'ifne' | 'ifdeq' | 'ifdne';
  readonly operand: Buffer;
}

export function isComparison(option: string): option is Comparison['name'] {
  return option === 'ifeq' || option === 'ifne' || option === 'ifdeq' || option === 'ifdne';
}

function digestOf(value: Buffer): string {
  return xxh3(value).toString(16).padStart(DIGEST_CHARACTERS, '0');
}

/** A missing key differs from everything. As in Redis, only a digest that is used must be valid. */
function evaluate({ name, operand }: Comparison, value: Buffer | undefined): boolean | Reply {
  const wantsEqual = name === 'ifeq' || name === 'ifdeq';
  if (value === undefined) return !wantsEqual;
  if (name === 'ifeq' || name === 'ifne') return value.equals(operand) === wantsEqual;
  if (operand.length !== DIGEST_CHARACTERS) return BAD_DIGEST;
  return (digestOf(value) === operand.toString('latin1').toLowerCase()) === wantsEqual;
}

interface CompareAndSetOptions {
  readonly comparison: Comparison;
  readonly expiresAt: PutExpiry;
  /** Whether to return the previous value. */
  readonly returnPrevious: boolean;
}

/** Runs SET with a comparison, with the same replies as SET … XX. */
export async function compareAndSet(
  call: Call,
  { comparison, expiresAt, returnPrevious }: CompareAndSetOptions,
): Promise<Reply> {
  // Most other writes leave IFNE true, so its retries could go on for ever on a busy key.
  if (comparison.name !== 'ifeq' && call.transaction === undefined) return runAtomically(call);
  const [, key, value] = call.args as readonly [Buffer, Buffer, Buffer];
  const keys = new KeyAccess(call);
  const r = consistentReadLevel(
    findKeyspaceByNumber(call.environment.node.keyspaces, call.keyspace),
  );
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const read = await keys.read(key, { r });
    if (read.kind === 'no-answer') return readFailedReply(read);
    const previous = newestOf(read);
    const reply = returnPrevious ? (previous?.value ?? null) : null;
    const holds = readErrorReply(read) ?? evaluate(comparison, previous?.value);
    if (holds !== true) return holds === false ? reply : holds;
    // The copy that is written may be behind the read, so the write names the expiry that it keeps.
    // That is no new expiry, and has no event.
    const kept = expiresAt === 'keep' ? previous?.expiresAt : undefined;
    const written = await (kept === undefined ? keys : new KeyAccess(call, 'none')).write(
      key,
      { kind: 'put', value, expiresAt: kept ?? expiresAt },
      { condition: 'unchanged', context: read.context },
    );
    if (isFailedWrite(written)) return writeFailedReply(written);
    if (written.kind !== 'ok') continue;
    if (kept !== undefined) keys.publish('set', key);
    return returnPrevious ? reply : OK;
  }
  return TOO_BUSY;
}

function deleteIf(keys: CollectionKeys, key: Buffer, holds: boolean | Reply): Reply {
  if (holds !== true) return holds === false ? 0 : holds;
  if (!keys.delete(key)) return 0;
  keys.publish('del', key);
  return 1;
}

/** As in Redis, the key is examined before the condition is parsed. */
function deleteConditionally({ args }: Call, keys: CollectionKeys): Reply {
  const [, key, word, operand] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  if (args.length === 2) return deleteIf(keys, key, true);
  if (args.length !== 4) fail("wrong number of arguments for 'delex' command");
  if (keys.peek(key)?.isCollection) {
    fail('Key should be of string type if conditions are specified');
  }
  const name = optionOf(word);
  const value = keys.peekString(key)?.value;
  if (value === undefined) return 0;
  if (!isComparison(name)) fail('Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE');
  return deleteIf(keys, key, evaluate({ name, operand }, value));
}

const DELETES = {
  flags: 'write fast',
  categories: '@write @string @fast',
} as const;

export const COMPARISON_COMMANDS = commandGroup('string', [
  {
    ...DELETES,
    name: 'delex',
    arity: -2,
    keys: oneKey('RW delete variable_flags'),
    syntax: `key [${COMPARISONS_SYNTAX}]`,
    summary: 'Deletes a key, or only a string that meets a condition.',
    since: '8.4.0',
    run: onLeader(deleteConditionally),
  },
  {
    ...DELETES,
    name: 'delifeq',
    arity: 3,
    keys: oneKey('RM delete'),
    syntax: 'key value',
    summary: 'Deletes a key if it has the given value.',
    since: '9.0.0',
    run: onLeader(({ args }, keys) => {
      const [, key, operand] = args as readonly [Buffer, Buffer, Buffer];
      return deleteIf(keys, key, evaluate({ name: 'ifeq', operand }, keys.peekString(key)?.value));
    }),
  },
  {
    name: 'digest',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    categories: '@read @string @fast',
    syntax: 'key',
    summary: 'Returns the XXH3 hash of a value, for the conditions IFDEQ and IFDNE.',
    since: '8.4.0',
    complexity: 'O(N) for a value of N bytes',
    run(call) {
      return new KeyAccess(call).readThen(call.args[1] as Buffer, (outcome) => {
        const found = newestOf(outcome);
        return readErrorReply(outcome) ?? (found === undefined ? null : digestOf(found.value));
      });
    },
  },
]);
