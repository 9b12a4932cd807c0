// Finds all differences between a source and a target, for `kvorum import --check`.
//
// While an importer runs, both sides change. A key that differs is then read again from both, and
// is reported only if it differs each time.

import { setTimeout as sleep } from 'node:timers/promises';
import { toBytes } from '../../../../base/byte-text.ts';
import { scanPages } from '../../../client/scan-pages.ts';
import { isEntry } from '../../entries/entry.ts';
import type { PlacedIndex } from '../../entries/moved-index.ts';
import { SourceContent } from '../../entries/source-content.ts';
import { isOwnKey, readFence } from '../follow/fenced-target.ts';
import type { NamedKey } from '../live/redis-source.ts';
import type { ImportPlan } from '../target/import-plan.ts';
import type { ImportTarget } from '../target/import-target.ts';
import { readLibrary } from '../target/library-writer.ts';
import { TargetIndexes } from '../target/target-indexes.ts';
import { type ComparedKey, Comparison, type Difference } from './comparison.ts';

const PAGE_MAX = { keys: 256, bytes: 8 * 1024 * 1024 } as const;
/** The pauses between reading a key from the source again and comparing it, for various lags. */
const RECHECK_PAUSES_MS = [0, 30, 100, 500];
/** After this many differences the pauses end, or a copy that is far behind would take hours. */
const AWAITED_DIFFERENCES_MAX = 256;

export interface CheckOptions {
  readonly content: SourceContent;
  readonly plan: ImportPlan;
  readonly target: ImportTarget;
  /** The indexes of the source, each with the keyspace of the target. */
  readonly indexes: readonly PlacedIndex[];
  /** Whether each database of a server belongs in the keyspace with its number. */
  readonly coversAllDatabases: boolean;
  /** Reads some keys of a live source again; undefined for a file. */
  readonly readAgain:
    | ((into: SourceContent, keys: readonly NamedKey[]) => Promise<void>)
    | undefined;
  onDifference(keyspace: string, key: Buffer, difference: Difference | 'library' | 'index'): void;
  onProgress(keys: number): void;
}

type CheckedKey = ComparedKey & NamedKey;
type DifferingKey = CheckedKey & { readonly difference: Difference };

export async function checkImport(options: CheckOptions): Promise<{ isFollowed: boolean }> {
  const { content, target, onDifference } = options;
  const sources = await findSources(options);
  const fences = await Promise.all([...sources.keys()].map((each) => readFence(target, each)));
  const isFollowed = fences.some(({ commit }) => commit !== undefined);
  const comparison = new Comparison(target, { isFollowed });
  const suspects: DifferingKey[] = [];
  let reported = 0;
  const reportSuspects = async () => {
    const keys = suspects.splice(0);
    const pausesMs = reported < AWAITED_DIFFERENCES_MAX ? RECHECK_PAUSES_MS : [0];
    const differing = isFollowed ? await recheck(comparison, keys, { ...options, pausesMs }) : keys;
    reported += differing.length;
    for (const { keyspace, key, difference } of differing) onDifference(keyspace, key, difference);
  };
  for (const pages of [listSourceKeys(options), listOtherKeys(sources, options)]) {
    for await (const page of pages) {
      suspects.push(...(await findDiffering(comparison, content, page)));
      if (suspects.length >= PAGE_MAX.keys) await reportSuspects();
    }
  }
  await reportSuspects();
  for (const [name, code] of content.libraries) {
    const actual = await readLibrary(target, name);
    if (!actual?.equals(code)) onDifference('', Buffer.from(name), 'library');
  }
  for (const [keyspace, own] of Map.groupBy(options.indexes, (index) => index.keyspace)) {
    const indexes = new TargetIndexes(target, { keyspace, overwrites: false });
    for (const index of own) {
      if (!(await indexes.has(index))) onDifference(keyspace, toBytes(index.name), 'index');
    }
  }
  return { isFollowed };
}

/** Maps each keyspace to compare to its databases, which may be empty in the source. */
async function findSources({ plan, target, coversAllDatabases }: CheckOptions) {
  const sources = new Map(plan.sources);
  for (const { name, number, keys } of coversAllDatabases ? (plan.targetKeyspaces ?? []) : []) {
    const isDatabase = number <= 1 || name === String(number);
    if (isDatabase && keys > 0 && !sources.has(name)) sources.set(name, [String(number)]);
  }
  for (const keyspace of sources.keys()) await target.open(keyspace);
  return sources;
}

function* listSourceKeys(options: CheckOptions): Generator<CheckedKey[], void> {
  const { content, plan, onDifference, onProgress } = options;
  let page: CheckedKey[] = [];
  let bytes = 0;
  let count = 0;
  for (const found of content.keys.all({ hasValues: true })) {
    const { keyspace: database, key } = found;
    const keyspace = plan.destinationOf(database) ?? database;
    onProgress(++count);
    if (plan.reasonToSkip(found) === undefined) page.push({ keyspace, database, key, found });
    else onDifference(keyspace, key, 'unsupported');
    if (isEntry(found)) bytes += found.values[0]?.value.length ?? 0;
    if (page.length < PAGE_MAX.keys && bytes < PAGE_MAX.bytes) continue;
    yield page;
    page = [];
    bytes = 0;
  }
  yield page;
}

/** Yields the keys that only the target has. */
async function* listOtherKeys(
  sources: ReadonlyMap<string, readonly string[]>,
  { content, plan, target }: CheckOptions,
): AsyncGenerator<CheckedKey[], void> {
  const scan = plan.targetKeyspaces === undefined ? 'SCAN' : 'KV.SCAN';
  for (const [name, databases] of sources) {
    const [database = '0'] = databases;
    const keyspace = plan.destinationOf(database) ?? name;
    const isOther = (key: Buffer) => {
      return !isOwnKey(key) && !databases.some((each) => content.keys.peek(each, key));
    };
    const pages = scanPages((cursor) => {
      const words = [scan, cursor, 'COUNT', 1_000];
      return target.send(keyspace, { key: undefined, words, isRead: true });
    });
    for await (const keys of pages) {
      yield keys.filter(isOther).map((key) => ({ keyspace, database, key, found: undefined }));
    }
  }
}

async function findDiffering(
  comparison: Comparison,
  content: SourceContent,
  keys: readonly CheckedKey[],
): Promise<DifferingKey[]> {
  const differences = await Promise.all(keys.map((each) => comparison.compare(content, each)));
  return keys.flatMap((each, index) => {
    const difference = differences[index];
    return difference === undefined ? [] : [{ ...each, found: undefined, difference }];
  });
}

async function recheck(
  comparison: Comparison,
  suspects: readonly DifferingKey[],
  { readAgain, pausesMs }: CheckOptions & { readonly pausesMs: readonly number[] },
): Promise<readonly DifferingKey[]> {
  let differing = suspects;
  for (const pauseMs of pausesMs) {
    if (readAgain === undefined || differing.length === 0) break;
    const content = new SourceContent();
    try {
      await readAgain(content, differing);
      await sleep(pauseMs);
      const keys = differing.map((each) => {
        return { ...each, found: content.keys.get(each.database, each.key) };
      });
      differing = await findDiffering(comparison, content, keys);
    } finally {
      content.keys.close();
    }
  }
  return differing;
}
