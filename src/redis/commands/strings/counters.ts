// INCR and related commands. The leader performs the addition
// (datatypes/strings/counters.ts), so no client has to retry because of a concurrent increment.

import { INT64_MIN, integer64 } from '../../../base/integer64.ts';
import { KeyAccess } from '../access/key-access.ts';
import { commandGroup, type Row } from '../command.ts';
import { oneKey } from '../key-specs.ts';
import { NOT_AN_INTEGER } from '../replies/error-replies.ts';
import { error } from '../replies/reply.ts';
import { INCREMENT } from '../trait-families.ts';

const ROW = {
  flags: 'write denyoom fast',
  keys: oneKey('RW access update'),
} as const;

function stepRow(name: string, increment: string, summary: string): Row {
  const words = [Buffer.from(increment)];
  return {
    ...ROW,
    name,
    arity: 2,
    traits: INCREMENT,
    syntax: 'key',
    summary,
    since: '1.0.0',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'add', words);
    },
  };
}

export const COUNTER_COMMANDS = commandGroup('string', [
  stepRow('incr', '1', 'Adds 1 to an integer, which is 0 if the key is absent.'),
  stepRow('decr', '-1', 'Subtracts 1 from an integer, which is 0 if the key is absent.'),
  {
    ...ROW,
    name: 'incrby',
    arity: 3,
    traits: INCREMENT,
    syntax: 'key increment',
    summary: 'Adds to an integer and returns the sum.',
    since: '1.0.0',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'add', call.args.slice(2));
    },
  },
  {
    ...ROW,
    name: 'decrby',
    arity: 3,
    traits: INCREMENT,
    syntax: 'key decrement',
    summary: 'Subtracts from an integer and returns the difference.',
    since: '1.0.0',
    run(call) {
      const decrement = integer64(call.args[2]);
      if (decrement === undefined) return NOT_AN_INTEGER;
      // The negation of INT64_MIN does not fit into 64 bits.
      if (decrement === INT64_MIN) return error('ERR decrement would overflow');
      const increment = Buffer.from(String(-decrement));
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'add', [increment]);
    },
  },
  {
    ...ROW,
    name: 'incrbyfloat',
    arity: 3,
    traits: INCREMENT,
    syntax: 'key increment',
    summary: 'Adds to a float with 64 significant bits, as Redis does, and returns the sum.',
    since: '2.6.0',
    run(call) {
      return new KeyAccess(call).edit(call.args[1] as Buffer, 'add-float', call.args.slice(2));
    },
  },
]);
