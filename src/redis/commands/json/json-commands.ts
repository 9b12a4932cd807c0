// The commands of JSON documents, which Redis 8 has in its module ReJSON. datatypes/json/ has the
// values and the paths.

import { mayHaveFilter } from '../../../parts/datatypes/json/path-parser.ts';
import { CONTAINER, commandGroup } from '../command.ts';
import { MANY_ARGUMENTS_MAX } from '../command-size.ts';
import type { KeySpec } from '../command-spec.ts';
import { allKeys, oneKey } from '../key-specs.ts';
import { KEYS_ON_LEADER, ONE_KEY_ON_LEADER } from '../trait-families.ts';
import type { RowTraits } from '../traits.ts';
import { onDocuments } from './document-keys.ts';
import {
  appendToArrays,
  appendToStrings,
  calculating,
  insertIntoArrays,
  popFromArrays,
  toggleBooleans,
  trimArrays,
} from './edits.ts';
import {
  findInArrays,
  getArrayLengths,
  getAsResp,
  getFromMany,
  getObjectKeys,
  getObjectLengths,
  getSizes,
  getStringLengths,
  getTypes,
  getValues,
} from './reads.ts';
import { clearValues, deleteValues, mergeValue, setMany, setValue } from './writes.ts';

const ONE_DOCUMENT: RowTraits = { ...ONE_KEY_ON_LEADER, argumentsMax: MANY_ARGUMENTS_MAX };
const ADDITION: RowTraits = { ...ONE_DOCUMENT, onlyAdds: true };

/**
 * Makes a write need the right to read if a path has a filter, because its reply then tells whether
 * the document passes a test. Each path is the second word of a triple: key, path and value.
 */
function readingWithFilter(keys: KeySpec): KeySpec {
  const withRead = [...keys.access, 'access'];
  const isFilter = (word: Buffer, at: number) => at % 3 === 2 && mayHaveFilter(word.toString());
  return {
    ...keys,
    access: [...withRead, 'variable_flags'],
    accessOf: (args) => (args.some(isFilter) ? withRead : keys.access),
  };
}

const READ = {
  arity: -2,
  flags: 'readonly',
  keys: oneKey('RO access'),
  traits: ONE_DOCUMENT,
  syntax: 'key [path]',
  since: '1.0.0',
  complexity: 'O(N) for a document of N bytes',
};
const EDIT = {
  ...READ,
  flags: 'write',
  keys: oneKey('RW access update'),
};
const GROWTH = { ...EDIT, flags: 'write denyoom' };
const REMOVAL = { ...EDIT, keys: readingWithFilter(oneKey('RW delete')) };
const ASSIGNMENT = { ...GROWTH, arity: -4, keys: readingWithFilter(oneKey('RW update')) };
const ARITHMETIC = { ...EDIT, arity: 4, syntax: 'key path number' };

export const JSON_COMMANDS = commandGroup('json', [
  {
    ...ASSIGNMENT,
    name: 'json.set',
    syntax: 'key path value [NX | XX] [FPHA BF16 | FP16 | FP32 | FP64]',
    summary: 'Creates a document, or sets the values at a path.',
    run: onDocuments(setValue),
  },
  {
    ...ASSIGNMENT,
    name: 'json.mset',
    keys: readingWithFilter(allKeys('RW update', 3)),
    traits: KEYS_ON_LEADER,
    syntax: 'key path value [key path value ...]',
    summary: 'Sets values in several documents atomically.',
    since: '2.6.0',
    run: onDocuments(setMany),
  },
  {
    ...ASSIGNMENT,
    name: 'json.merge',
    syntax: 'key path value',
    summary: 'Applies a merge patch to the values at a path.',
    since: '2.6.0',
    run: onDocuments(mergeValue),
  },
  {
    ...READ,
    name: 'json.get',
    syntax: 'key [INDENT indent] [NEWLINE newline] [SPACE space] [path [path ...]]',
    summary: 'Returns the values at one or more paths as JSON text.',
    run: onDocuments(getValues),
  },
  {
    ...READ,
    name: 'json.mget',
    arity: -3,
    keys: { ...allKeys('RO access'), last: -2 },
    traits: KEYS_ON_LEADER,
    syntax: 'key [key ...] path',
    summary: 'Returns the values at a path of several documents.',
    run: onDocuments(getFromMany),
  },
  {
    ...REMOVAL,
    name: 'json.del',
    summary: 'Deletes the values at a path.',
    run: onDocuments(deleteValues),
  },
  {
    ...REMOVAL,
    name: 'json.forget',
    summary: 'Deletes the values at a path, like JSON.DEL.',
    run: onDocuments(deleteValues),
  },
  {
    ...REMOVAL,
    name: 'json.clear',
    summary: 'Empties the arrays and objects at a path, and sets numbers to 0.',
    since: '2.0.0',
    run: onDocuments(clearValues),
  },
  {
    ...READ,
    name: 'json.type',
    summary: 'Returns the types of the values at a path.',
    run: onDocuments(getTypes),
  },
  {
    ...READ,
    name: 'json.resp',
    summary: 'Returns the values at a path as nested arrays.',
    run: onDocuments(getAsResp),
  },
  {
    ...ARITHMETIC,
    name: 'json.numincrby',
    traits: ADDITION,
    summary: 'Adds to the numbers at a path.',
    run: onDocuments(calculating('add', 'json.numincrby')),
  },
  {
    ...ARITHMETIC,
    name: 'json.nummultby',
    summary: 'Multiplies the numbers at a path.',
    run: onDocuments(calculating('multiply', 'json.nummultby')),
  },
  {
    ...ARITHMETIC,
    name: 'json.numpowby',
    summary: 'Raises the numbers at a path to a power.',
    run: onDocuments(calculating('power', 'json.numpowby')),
  },
  {
    ...GROWTH,
    name: 'json.toggle',
    arity: 3,
    syntax: 'key path',
    summary: 'Negates the booleans at a path.',
    since: '2.0.0',
    run: onDocuments(toggleBooleans),
  },
  {
    ...GROWTH,
    name: 'json.strappend',
    arity: -3,
    traits: ADDITION,
    syntax: 'key [path] value',
    summary: 'Appends to the strings at a path.',
    run: onDocuments(appendToStrings),
  },
  {
    ...READ,
    name: 'json.strlen',
    summary: 'Returns the lengths in bytes of the strings at a path.',
    run: onDocuments(getStringLengths),
  },
  {
    ...GROWTH,
    name: 'json.arrappend',
    arity: -4,
    traits: ADDITION,
    syntax: 'key path value [value ...]',
    summary: 'Appends values to the arrays at a path.',
    run: onDocuments(appendToArrays),
  },
  {
    ...GROWTH,
    name: 'json.arrinsert',
    arity: -5,
    syntax: 'key path index value [value ...]',
    summary: 'Inserts values into the arrays at a path.',
    run: onDocuments(insertIntoArrays),
  },
  {
    ...EDIT,
    name: 'json.arrpop',
    keys: oneKey('RW access delete'),
    syntax: 'key [path [index]]',
    summary: 'Removes and returns an element of each array at a path.',
    run: onDocuments(popFromArrays),
  },
  {
    ...REMOVAL,
    name: 'json.arrtrim',
    arity: 5,
    syntax: 'key path start stop',
    summary: 'Keeps only a range of each array at a path.',
    run: onDocuments(trimArrays),
  },
  {
    ...READ,
    name: 'json.arrindex',
    arity: -4,
    syntax: 'key path value [start [stop]]',
    summary: 'Returns the first index of a value in each array at a path.',
    run: onDocuments(findInArrays),
  },
  {
    ...READ,
    name: 'json.arrlen',
    summary: 'Returns the lengths of the arrays at a path.',
    run: onDocuments(getArrayLengths),
  },
  {
    ...READ,
    name: 'json.objkeys',
    summary: 'Returns the keys of the objects at a path.',
    run: onDocuments(getObjectKeys),
  },
  {
    ...READ,
    name: 'json.objlen',
    summary: 'Returns the numbers of keys of the objects at a path.',
    run: onDocuments(getObjectLengths),
  },
  {
    ...CONTAINER,
    name: 'json.debug',
    categories: '@json @slow',
    summary: 'Inspects how a document is stored.',
    since: '1.0.0',
    subcommands: [
      {
        ...READ,
        name: 'memory',
        arity: -3,
        keys: { ...oneKey('RO'), first: 2, last: 2 },
        traits: { ...ONE_DOCUMENT, order: 'transaction' },
        summary: 'Returns the stored sizes in bytes of the values at a path.',
        run: onDocuments(getSizes),
      },
    ],
  },
]);
