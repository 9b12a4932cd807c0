// Writes that depend on the value of a key: SET with IFEQ, IFNE, IFDEQ or IFDNE, DELEX and DELIFEQ,
// and DIGEST, whose reply stands for a value in a condition. With several siblings, the newest is
// compared.

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { PutExpiry, WriteOutcome } from '../../../dynamo/protocol/request.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import {
  BAD_DIGEST,
  COMPARED_BYTES_MAX,
  type Comparison,
  compare,
  digestOf,
  isComparison,
} from '../../../parts/datatypes/strings/comparisons.ts';
import type { Edit } from '../../../parts/datatypes/strings/edit.ts';
import { type CollectionKeys, onLeader, runAtomically } from '../access/collection-keys.ts';
import { editReply, KeyAccess, newestOf, readErrorReply } from '../access/key-access.ts';
import { fail, optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { bytesOf, error, isError, OK, type Reply } from '../replies/reply.ts';
import { ONE_KEY_ON_LEADER, STRING_READ } from '../trait-families.ts';

export const COMPARISONS_SYNTAX = 'IFEQ value | IFNE value | IFDEQ digest | IFDNE digest';

/**
 * Whether a SET with this option must wait for the earlier commands on its key, because its handler
 * decides where it runs.
 */
export function routesItself(option: string, args: readonly Buffer[]): boolean {
  return option === 'ifeq' ? bytesOf(args) > COMPARED_BYTES_MAX : isComparison(option);
}

interface CompareAndSetOptions {
  readonly comparison: Comparison;
  readonly expiresAt: PutExpiry;
  /** Whether to return the previous value. */
  readonly returnPrevious: boolean;
}

/** Runs SET with a comparison, with the same replies as SET … XX. */
export function compareAndSet(
  call: Call,
  { comparison, expiresAt, returnPrevious }: CompareAndSetOptions,
): MaybePromise<Reply> {
  const { name, operand } = comparison;
  // Only IFEQ can run as a direct write.
  if (name !== 'ifeq' && call.transaction === undefined) return runAtomically(call);
  const [, key, value] = call.args as readonly [Buffer, Buffer, Buffer];
  const words = [value, Buffer.from(String(expiresAt)), Buffer.from(name), operand];
  const edit: Edit = { kind: 'edit', name: 'set-if', words };
  const toReply = (outcome: WriteOutcome): Reply => {
    const reply = outcome.kind === 'ok' ? OK : editReply(outcome, edit);
    if (isError(reply)) return reply;
    if (returnPrevious && 'previous' in outcome) return outcome.previous?.value ?? null;
    return outcome.kind === 'ok' ? OK : null;
  };
  return new KeyAccess(call).writeThen(key, edit, toReply, { returnPrevious: true });
}

function deleteIf(keys: CollectionKeys, key: Buffer, holds: boolean | 'bad-digest'): Reply {
  if (holds === 'bad-digest') return error(BAD_DIGEST);
  if (!holds || !keys.delete(key)) return 0;
  keys.publish('del', key);
  return 1;
}

/** As in Redis, the key is examined before the condition is parsed. */
function deleteConditionally({ args }: Call, keys: CollectionKeys): Reply {
  const [, key, word, operand] = args as readonly [Buffer, Buffer, Buffer, Buffer];
  if (args.length === 2) return deleteIf(keys, key, true);
  if (args.length !== 4) fail("wrong number of arguments for 'delex' command");
  const live = keys.peek(key);
  if (live !== undefined && typeOfValue(live) !== 'string') {
    fail('Key should be of string type if conditions are specified');
  }
  const name = optionOf(word);
  const value = keys.peekString(key)?.value;
  if (value === undefined) return 0;
  if (!isComparison(name)) fail('Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE');
  return deleteIf(keys, key, compare({ name, operand }, value));
}

const DELETES = {
  flags: 'write fast',
} as const;

export const COMPARISON_COMMANDS = commandGroup('string', [
  {
    ...DELETES,
    name: 'delex',
    arity: -2,
    keys: {
      ...oneKey('RW delete variable_flags'),
      accessOf: (args) => [args.length > 2 ? 'RW' : 'RM', 'delete'],
    },
    traits: ONE_KEY_ON_LEADER,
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
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key value',
    summary: 'Deletes a key if it has the given value.',
    since: '9.0.0',
    run: onLeader(({ args }, keys) => {
      const [, key, operand] = args as readonly [Buffer, Buffer, Buffer];
      return deleteIf(keys, key, compare({ name: 'ifeq', operand }, keys.peekString(key)?.value));
    }),
  },
  {
    name: 'digest',
    arity: 2,
    flags: 'readonly fast',
    keys: oneKey('RO access'),
    traits: STRING_READ,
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
