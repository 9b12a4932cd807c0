// Builds the keyspaces of a node from its configuration file, plus the built-in keyspaces that the
// file does not override. Invalid definitions are rejected before the node starts.

import { dirname, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { badOption } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { sum } from '../../base/lists/sums.ts';
import { BUILT_IN_FUNCTIONS } from '../../dynamo/merge/built-in-functions.ts';
import { LIMIT_MS_DEFAULT, type MergeRule } from '../../dynamo/merge/merge-function.ts';
import {
  ACTIVE_ACTIVE,
  COPIES_MAX,
  type Copies,
  DATABASES,
  DEFAULT_KEYSPACE,
  type Keyspace,
  OBJECT_BYTES_OF_ALL_COPIES,
  type ObjectLimits,
  PRESETS,
  SIBLINGS_KEYSPACE,
} from '../../dynamo/protocol/keyspace.ts';
import type { SizeLimit } from '../../dynamo/protocol/size-limit.ts';
import { allOf, didYouMean, eachOf } from './config-errors.ts';
import type { ReadConfig } from './config-file.ts';
import type { KeyspaceTable } from './config-schema.ts';
import { byteSize, durationMs } from './node-setting.ts';
import { parseSizeLimit, SIZE_LIMIT_SETTINGS } from './size-limit-config.ts';
import { isSameKey } from './text-file.ts';

/** A keyspace name must begin with a letter, because digits would be read as a keyspace number. */
const NAME = /^[A-Za-z][A-Za-z0-9_.-]{0,63}$/;

const MIB = 1024 ** 2;
const OBJECT_BYTES_MIN = MIB;

/**
 * The built-in keyspaces, ordered by number. A file overrides a built-in keyspace by defining its
 * number or name. They have the replica placement of the default keyspace, so adding or removing
 * them moves no keys, and nodes with and without them can form a cluster.
 */
const BUILT_IN: readonly KeyspaceTable[] = [
  { number: SIBLINGS_KEYSPACE.number, name: SIBLINGS_KEYSPACE.name, 'conflict-rule': 'siblings' },
];

/** The source of the keyspaces, so that errors can name the line. */
export interface KeyspaceSource {
  /** Path of the configuration file. Module paths are relative to it. */
  readonly path: string;
  readonly at: ReadConfig['at'];
}

/** Builds all keyspaces, ordered by number. Throws BAD_OPTION. */
export function parseKeyspaces(
  tables: readonly KeyspaceTable[],
  source: KeyspaceSource,
): Keyspace[] {
  const { path, at } = source;
  const keyspaces = eachOf(tables, (table, index) => {
    return parseKeyspace(table, path, (key) => {
      const location = key === undefined ? at('keyspaces', index) : at('keyspaces', index, key);
      return `${location}: keyspace "${table.name}"`;
    });
  });
  const first = keyspaces.find(({ number }) => number === 0);
  if (first === undefined) keyspaces.push(DEFAULT_KEYSPACE);
  const numbers = new Set<number>();
  const names = new Set<string>();
  for (const [index, { number, name }] of keyspaces.entries()) {
    if (numbers.has(number) || names.has(name)) {
      const location = at('keyspaces', Math.min(index, tables.length - 1));
      const why = `${location}: keyspace ${number} ("${name}") repeats a number or a name`;
      throw badOption(
        why,
        'Give each keyspace a unique number and name; number 0, named "default", always exists.',
      );
    }
    numbers.add(number);
    names.add(name);
  }
  const { n, copies = n, r, w } = first ?? DEFAULT_KEYSPACE;
  for (const table of BUILT_IN) {
    if (numbers.has(table.number) || names.has(table.name)) continue;
    keyspaces.push(
      parseKeyspace({ ...table, n: copies, r, w }, path, () => `keyspace "${table.name}"`),
    );
    numbers.add(table.number);
  }
  const defaults = { number: 0, name: 'database', n: copies, r, w };
  const database = parseKeyspace(defaults, path, () => 'databases that no table defines');
  for (let number = 1 as KeyspaceNumber; number < DATABASES; number++) {
    if (!numbers.has(number)) keyspaces.push({ ...database, number, name: String(number) });
  }
  return keyspaces.sort((a, b) => a.number - b.number);
}

/** Returns the name and location of a keyspace, or of one of its keys, for error messages. */
type Where = (key?: keyof KeyspaceTable) => string;

/** Module paths are relative to `path`. Throws BAD_OPTION. */
export function parseKeyspace(table: KeyspaceTable, path: string, where: Where): Keyspace {
  const { number, order, partition = 'auto', ttl } = table;
  const {
    copies,
    conflicts,
    consistency: _,
    preset: __,
    sizeLimit,
    ...others
  } = allOf({
    name: () => keyspaceName(table.name, where),
    copies: () => parseReplication(table, where),
    conflicts: () => parseConflictRule(table, where, path),
    ttlMs: () => {
      const isNever = ttl === undefined || ttl.toLowerCase() === 'never';
      return isNever ? 0 : durationMs(ttl, `${where('ttl')}: ttl`);
    },
    limits: () => parseLimits(table, parseReplication(table, where).n, where),
    sizeLimit: () => sizeLimitOf(table, where),
    consistency: () => refuseForLinearizable(table, where),
    preset: () => refuseForActiveActive(table, where),
  });
  const isLinearizable = table.consistency === 'linearizable';
  return {
    number: number as KeyspaceNumber,
    ...copies,
    ...conflicts,
    ...others,
    ...(sizeLimit && { sizeLimit }),
    ...(partition !== 'auto' && { partition }),
    ...(order === 'key' && { order }),
    isLinearizable,
    isSloppy: !isLinearizable && (table.quorum ?? 'sloppy') === 'sloppy',
    durability: table.durability ?? DEFAULT_KEYSPACE.durability,
    ...(table.preset === 'active-active' && ACTIVE_ACTIVE),
  };
}

/** Rejects settings that would weaken the guarantees of a linearizable keyspace. */
function refuseForLinearizable(table: KeyspaceTable, where: Where): void {
  if (table.consistency !== 'linearizable') return;
  const { durability, merge, preset, quorum, r, w } = table;
  const rule = table['conflict-rule'];
  const weaker = {
    preset,
    r,
    w,
    merge,
    'conflict-rule': rule === 'latest' ? undefined : rule,
    quorum: quorum === 'strict' ? undefined : quorum,
    durability: durability === 'fsync' ? undefined : durability,
  };
  const keys = Object.keys(weaker) as (keyof typeof weaker)[];
  eachOf(keys, (key) => {
    if (weaker[key] === undefined) return;
    const why = `${where(key)} has ${key} = "${weaker[key]}" and consistency = "linearizable"`;
    throw badOption(why, `Remove ${key}: every request needs a durable majority of the replicas.`);
  });
}

/** Rejects settings that contradict what the preset `active-active` implies. */
function refuseForActiveActive(table: KeyspaceTable, where: Where): void {
  if (table.preset !== 'active-active') return;
  const { conflictRule, order, r, w } = ACTIVE_ACTIVE;
  const implied = {
    r: [r, 'a read waits for a majority of its own data center'],
    w: [w, 'a write waits for a majority of its own data center'],
    order: [order, 'an order across keys would need the other data centers'],
    'conflict-rule': [conflictRule, 'the preset has its own rules for conflicts'],
    merge: [undefined, 'the preset has its own rules for conflicts'],
  } as const;
  eachOf(Object.keys(implied) as (keyof typeof implied)[], (key) => {
    const [value, reason] = implied[key];
    if (table[key] === undefined || table[key] === value) return;
    const why = `${where(key)} has ${key} = "${table[key]}" and preset = "active-active"`;
    throw badOption(why, `Remove ${key}, or choose another preset: ${reason}.`);
  });
}

/** Returns the keyspace's size limit; undefined if it has no limit of its own. */
function sizeLimitOf(table: KeyspaceTable, where: Where): SizeLimit | undefined {
  const given = SIZE_LIMIT_SETTINGS.filter((key) => table[key] !== undefined);
  const [first] = given;
  if (first === undefined) return undefined;
  if (first !== 'maxmemory') {
    const fix = 'Add maxmemory = "1gb" to the keyspace; or for the databases, move it to the top.';
    throw badOption(`${where(first)} has ${first} but no maxmemory`, fix);
  }
  const settingOf = (key: (typeof given)[number]) => {
    return [key, { value: String(table[key]).trim(), from: `${where(key)}: ${key}` }] as const;
  };
  const limit = parseSizeLimit(new Map(given.map(settingOf)));
  if (table.consistency !== 'linearizable' || limit.policy === 'noeviction') return limit;
  const why = `has maxmemory-policy = "${limit.policy}" and consistency = "linearizable"`;
  const fix = 'Leave maxmemory-policy out: an evicted lock would have two owners.';
  throw badOption(`${where('maxmemory-policy')} ${why}`, fix);
}

function keyspaceName(name: string, where: Where): string {
  if (NAME.test(name)) return name;
  const fix = 'Begin with a letter; then letters, digits, "-", "_" and ".", at most 64.';
  throw badOption(`${where('name')} has an invalid name`, fix);
}

function parseReplication(
  table: KeyspaceTable,
  where: Where,
): Pick<Keyspace, 'n' | 'copies' | 'r' | 'w'> {
  const { n = DEFAULT_KEYSPACE.n } = table;
  const copies = typeof n === 'number' ? undefined : n;
  const defaults = PRESETS[table.preset ?? 'quorum'](countCopies(n));
  const levels = { n: defaults.n, r: table.r ?? defaults.r, w: table.w ?? defaults.w };
  if (levels.n < 1 || levels.n > COPIES_MAX) {
    const why = `${where('n')} has ${levels.n} copies in all its data centers together`;
    throw badOption(why, `Configure 1 to ${COPIES_MAX} replicas.`);
  }
  eachOf(['r', 'w'] as const, (letter) => {
    const level = levels[letter];
    if (typeof level === 'string' || level <= levels.n) return;
    const why = `${where(letter)} has ${letter} = ${level} but n = ${levels.n}`;
    throw badOption(why, `Lower ${letter} to ${levels.n} or raise n: only n nodes hold a key.`);
  });
  return { ...levels, copies };
}

export function countCopies(copies: number | Copies): number {
  if (typeof copies === 'number') return copies;
  return sum(Object.values(copies));
}

function parseLimits(table: KeyspaceTable, n: number, where: Where): ObjectLimits {
  const { limits } = DEFAULT_KEYSPACE;
  const siblingsMax = table['siblings-max'] ?? limits.siblingsMax;
  const siblingsWarned = table['siblings-warned'] ?? Math.min(limits.siblingsWarned, siblingsMax);
  if (siblingsWarned > siblingsMax) {
    const why = `warns of ${siblingsWarned} siblings but refuses more than ${siblingsMax}`;
    throw badOption(
      `${where('siblings-max')} ${why}`,
      'Lower siblings-warned, or raise siblings-max.',
    );
  }
  const isLatest = table.merge === undefined && (table['conflict-rule'] ?? 'latest') === 'latest';
  const writers = isLatest ? 1 : n;
  const bytesPerWriter = Math.floor(OBJECT_BYTES_OF_ALL_COPIES / writers);
  const objectBytesLimit = Math.max(OBJECT_BYTES_MIN, bytesPerWriter);
  const size = table['object-max'];
  const objectBytesMax =
    size === undefined
      ? Math.min(limits.objectBytesMax, objectBytesLimit)
      : byteSize({ value: size, from: `${where('object-max')}: object-max` }, OBJECT_BYTES_MIN);
  if (objectBytesMax > objectBytesLimit) {
    const why =
      `${where('object-max')}: object-max is ${size}, more than ` + `${objectBytesLimit} bytes`;
    throw badOption(why, `Give ${Math.floor(objectBytesLimit / MIB)}mb at most.`);
  }
  return { siblingsWarned, siblingsMax, objectBytesMax };
}

/**
 * Maximum merge time limit. With a higher limit, a read with siblings could delay its client longer
 * than a node failure does.
 */
const LIMIT_MS_MAX = 1_000;
const MODULE = /[\\/]|\.[cm]?[jt]s$/;

/**
 * Parses the conflict rule of a keyspace. `merge = "set-union"` names a built-in function, and
 * `merge = "./cart-merge.ts"` a module relative to `file`. Throws BAD_OPTION.
 */
function parseConflictRule(
  table: KeyspaceTable,
  where: Where,
  file: string,
): Pick<Keyspace, 'conflictRule' | 'merge'> {
  const rule = table['conflict-rule'];
  const name = table.merge;
  if (name === undefined) {
    const limit = table['merge-limit'];
    if (rule !== 'merge' && limit === undefined) return { conflictRule: rule ?? 'latest' };
    const key = rule === 'merge' ? 'conflict-rule' : 'merge-limit';
    const fix = `Add merge = "…": ${builtInNames()}, or the path of a module.`;
    throw badOption(`${where(key)} has ${key} = "${table[key]}" but no merge function`, fix);
  }
  if (rule !== undefined && rule !== 'merge') {
    const fix = 'Remove conflict-rule: merge implies it.';
    throw badOption(`${where('merge')} has merge = "${name}" and conflict-rule = "${rule}"`, fix);
  }
  const merge = resolveMergeRule(name, where('merge'), file);
  const limit = table['merge-limit'];
  if (limit === undefined) return { conflictRule: 'merge', merge };
  const limitMs = parseMergeLimit(limit, where('merge-limit'));
  return { conflictRule: 'merge', merge: { ...merge, limitMs } };
}

export function isModulePath(merge: string): boolean {
  return MODULE.test(merge);
}

/** Resolves a merge rule. `name` is a built-in function, or a module path relative to `file`. */
export function resolveMergeRule(name: string, where: string, file: string): MergeRule {
  const limitMs = LIMIT_MS_DEFAULT;
  if (isModulePath(name)) {
    return { name, module: pathToFileURL(resolve(dirname(file), name)).href, limitMs };
  }
  const builtIn = Object.keys(BUILT_IN_FUNCTIONS).find((each) => isSameKey(each, name));
  if (builtIn !== undefined) return { name: builtIn, module: undefined, limitMs };
  const fix =
    `${didYouMean(name, Object.keys(BUILT_IN_FUNCTIONS))} The path of a module begins ` +
    'with "./".';
  throw badOption(`${where}: there is no merge function "${name}"`, fix);
}

function parseMergeLimit(limit: string, where: string): number {
  const ms = durationMs(limit, `${where}: merge-limit`);
  if (ms <= LIMIT_MS_MAX) return ms;
  const fix = `Give ${LIMIT_MS_MAX}ms at most: clients wait for it.`;
  throw badOption(`${where}: merge-limit "${limit}" is longer than a read should take`, fix);
}

function builtInNames(): string {
  return Object.keys(BUILT_IN_FUNCTIONS).join(', ');
}
