// Mutants that affect the ordering of commands that race on one key, and deletes that do not see
// the value they should remove.

import type { Mutant } from '../mutant.ts';

const SUCCESSOR = 'src/dynamo/causality/successor.ts';
const FLUSH = 'src/cluster/keyspace/flush/flush-keyspace.ts';
const CHANGE = 'src/dynamo/objects/change.ts';

export const RACE_MUTANTS: readonly Mutant[] = [
  {
    name: 'an increment counts on top of a SET that raced with it',
    file: 'src/dynamo/causality/counter.ts',
    text: 'base.node === NO_NODE || compareOrigins(origin, base) >= 0;',
    becomes: 'base !== undefined;',
  },
  {
    name: 'a put is written again on top of what was derived from it',
    file: SUCCESSOR,
    text: 'if (!isPut(base) && !isPut(sibling.deleted) && covers(',
    becomes: 'if ((sibling.origin !== undefined || !isPut(base)) && covers(',
  },
  {
    name: 'a put loses to a write that is derived from a write that it missed',
    file: SUCCESSOR,
    text: 'compareOrigins(sibling.origin, put) > 0',
    becomes: 'false',
  },
  {
    name: 'a write among siblings follows a dead sibling instead of the value that it has read',
    file: SUCCESSOR,
    text: '(keepsLatest ? undefined : newestLive(known, nowMs)) ?? ',
    becomes: '',
  },
  {
    name: 'a put is written again because of an expired sibling',
    file: 'src/dynamo/replication/register/put-rules.ts',
    text: '!isLive(sibling, nowMs)',
    becomes: 'sibling.isTombstone',
  },
  {
    name: 'a key that was deleted and purged counts as unchanged',
    file: CHANGE,
    text: 'if (siblings.length === 0) return descends(context, known);',
    becomes: '',
  },
  {
    name: 'a delete that finds no value never writes a tombstone',
    file: 'src/dynamo/replication/replica/write-builder.ts',
    text: "const decideOn = coverage === 'all' ? decide : decideOnStaleCopy;",
    becomes: 'const decideOn = decide;',
  },
  {
    name: 'an overwrite of a counter loses to a later text with the same origin',
    file: 'src/dynamo/causality/counter.ts',
    text: 'Number(a.isOverwrite) - Number(b.isOverwrite) ||',
    becomes: '',
  },
  {
    name: 'closing a context folds the last increment into the base',
    file: 'src/dynamo/causality/counter.ts',
    text: 'return latest === undefined ? [] :',
    becomes: 'return latest !== null ? [] :',
  },
  {
    name: 'a write from before a keyspace became linearizable can replace a linearizable write',
    file: 'src/dynamo/protocol/keyspace.ts',
    text: 'keyspace.isLinearizable ? mergeLinearizable(a, b) :',
    becomes: '',
  },
  {
    name: 'a member that has led during a flush confirms it',
    file: FLUSH,
    text: 'if (hasLed || begun',
    becomes: 'if (begun',
  },
  {
    name: 'a member that has made a direct write during a flush confirms it',
    file: FLUSH,
    text: ' || begun.record.hasDerivedWrite',
    becomes: '',
  },
  {
    name: 'FLUSHDB skips the keys that a read does not find',
    file: 'src/server/resp/commands/scan-commands.ts',
    text: 'includesStale: true',
    becomes: 'includesStale: false',
  },
  {
    name: 'a purge watermark covers an entry that only some members have applied',
    file: 'src/dynamo/replication/tombstone-gc/purge.ts',
    text: 'const outsiders = await this.#confirmOutsiders(',
    becomes:
      'if (opened.some(({ position }) => position > 0)) for (const at of open) agreed.add(at);\n' +
      'const outsiders = await this.#confirmOutsiders(',
  },
];
