// Translates between keyspaces and their options. Commands, HTTP requests and backups use the keys
// of a [[keyspaces]] table, so every definition passes the same checks (keyspace-list.ts).

import Type from 'typebox';
import { badOption } from '../../base/errors.ts';
import { BUILT_IN_FUNCTIONS } from '../../dynamo/merge/built-in-functions.ts';
import { type Keyspace, PRESETS, type Quorums } from '../../dynamo/protocol/keyspace.ts';
import { parseRedisSize } from '../../dynamo/protocol/size-limit.ts';
import type { KeyspaceFormat } from '../../server/http/keyspace-format.ts';
import { KeyspaceSchema, type KeyspaceTable } from './config-schema.ts';
import { countCopies, parseKeyspace } from './keyspace-list.ts';
import { SIZE_LIMIT_SETTINGS } from './size-limit-config.ts';

export type KeyspaceOptions = Omit<KeyspaceTable, 'name' | 'number'>;

const OptionsSchema = Type.Object({
  ...Type.Omit(KeyspaceSchema, ['name', 'number']).properties,
  merge: Type.Optional(Type.String({ minLength: 1 })),
});

/**
 * `configured` are the keyspaces of this node's configuration, whose merge modules it has checked.
 */
export function createKeyspaceFormat(configured: readonly Keyspace[]): KeyspaceFormat {
  return {
    schema: OptionsSchema,
    optionsOf,
    create({ name, number }, options: KeyspaceOptions, { n, copies = n }) {
      return define({ n: copies, ...options, name, number }, configured);
    },
    alter(current, { name = current.name, ...options }: Partial<KeyspaceTable>) {
      const { number } = current;
      const table = { ...keptOptions(current, options), ...options, name, number };
      return define(table, [...configured, current]);
    },
  };
}

/** Returns all options of a keyspace. */
export function optionsOf(keyspace: Keyspace): KeyspaceOptions {
  const { n, copies = n, r, w, merge, limits, sizeLimit, ttlMs } = keyspace;
  const eventual = {
    r,
    w,
    quorum: keyspace.isSloppy ? 'sloppy' : 'strict',
    durability: keyspace.durability,
    ...(merge === undefined ? { 'conflict-rule': keyspace.conflictRule } : { merge: merge.name }),
    ...(merge && { 'merge-limit': `${merge.limitMs}ms` }),
  } as KeyspaceOptions;
  return {
    n: copies,
    consistency: keyspace.isLinearizable ? 'linearizable' : 'eventual',
    ...(keyspace.isActiveActive && { preset: 'active-active' }),
    ...(!keyspace.isLinearizable && eventual),
    partition: keyspace.partition ?? 'auto',
    ...(keyspace.order === 'key' && { order: keyspace.order }),
    ttl: ttlMs === 0 ? 'never' : formatExactly(ttlMs, DURATION_UNITS),
    'siblings-warned': limits.siblingsWarned,
    'siblings-max': limits.siblingsMax,
    'object-max': `${limits.objectBytesMax / 1024 ** 2}mb`,
    ...(sizeLimit && {
      maxmemory: formatExactly(sizeLimit.bytes, SIZE_UNITS),
      'maxmemory-policy': sizeLimit.policy,
      'maxmemory-samples': sizeLimit.samples,
    }),
  };
}

const DURATION_UNITS = { d: 86_400_000, h: 3_600_000, m: 60_000, s: 1_000, ms: 1 };
const SIZE_UNITS = { gb: 2 ** 30, mb: 2 ** 20, kb: 2 ** 10, b: 1 };

/** Formats a whole number in the largest unit that divides it. */
function formatExactly(value: number, units: Readonly<Record<string, number>>): string {
  const [unit, size] = Object.entries(units).find(([, each]) => value % each === 0) ?? ['', 1];
  return `${value / size}${unit}`;
}

/** Returns the current options without those that `changes` replace or that follow from them. */
function keptOptions(current: Keyspace, changes: KeyspaceOptions): KeyspaceOptions {
  const kept = optionsOf(current);
  const omit = (...keys: (keyof KeyspaceOptions)[]) => {
    for (const key of keys) delete kept[key];
  };
  const { name, number } = current;
  const { 'object-max': _, ...unlimited } = kept;
  const usual = parseKeyspace({ ...unlimited, name, number }, '', () => name).limits;
  if (usual.objectBytesMax === current.limits.objectBytesMax) omit('object-max');
  if (current.limits.siblingsWarned > (changes['siblings-max'] ?? Infinity))
    omit('siblings-warned');
  if (changes.merge !== undefined) omit('conflict-rule');
  if ((changes['conflict-rule'] ?? 'merge') !== 'merge') omit('merge', 'merge-limit');
  if (parseRedisSize(String(changes.maxmemory)) === 0) omit(...SIZE_LIMIT_SETTINGS);
  if (changes.preset === 'active-active') omit('conflict-rule', 'merge', 'merge-limit');
  else if (changes.preset !== undefined && current.isActiveActive) omit('order');
  if ((changes.consistency ?? kept.consistency) === 'linearizable') {
    if (current.isActiveActive) omit('preset', 'order');
    omit('r', 'w', 'quorum', 'durability', 'conflict-rule', 'merge', 'merge-limit');
  } else if (changes.preset !== undefined) omit('r', 'w');
  else if (changes.n !== undefined) Object.assign(kept, scaledLevels(current, changes));
  return kept;
}

/**
 * Returns the R and W for other copies. Levels that match a preset keep their meaning, so a
 * majority stays a majority. Throws BAD_OPTION if other levels would stop overlapping.
 */
function scaledLevels(current: Keyspace, changes: KeyspaceOptions): Pick<Quorums, 'r' | 'w'> {
  const n = countCopies(changes.n ?? current.n);
  const preset = Object.values(PRESETS).find((levelsFor) => {
    const { r, w } = levelsFor(current.n);
    return r === current.r && w === current.w;
  });
  const { r, w } = preset?.(n) ?? current;
  const isChosen = changes.r !== undefined || changes.w !== undefined;
  if (preset !== undefined || isChosen || typeof r !== 'number' || typeof w !== 'number') {
    return { r, w };
  }
  if (r + w > n || r + w <= current.n) return { r, w };
  const why = `with ${n} copies, R = ${r} and W = ${w} of "${current.name}" do not overlap`;
  throw badOption(why, 'Give r and w as well, or a preset.');
}

/** Throws BAD_OPTION. `known` are the keyspaces whose merge modules may be used. */
function define(table: KeyspaceTable, known: readonly Keyspace[]): Keyspace {
  const keyspace = parseKeyspace(table, '', () => `keyspace "${table.name}"`);
  const { merge } = keyspace;
  if (merge?.module === undefined) return keyspace;
  const { module } = known.find((each) => each.merge?.name === merge.name)?.merge ?? {};
  if (module !== undefined) return { ...keyspace, merge: { ...merge, module } };
  const why = `the merge module "${merge.name}" is not in the configuration of this node`;
  const fix =
    'A module is code that every node must have, so name it in a [[keyspaces]] table on all ' +
    `nodes first. Built in are: ${Object.keys(BUILT_IN_FUNCTIONS).join(', ')}.`;
  throw badOption(why, fix);
}
