// Merges siblings for the reads that this node coordinates, with the merge function of their
// keyspace. Built-in functions merge small inputs synchronously, which is faster than a message to
// another thread. Large inputs, and all inputs of user modules, are merged on the user-module
// thread within a time limit, and the results are cached.
//
// A failure loses no data: the read returns the siblings and the reason. It is counted, and logged
// at most once a second.

import { printable } from '../../base/byte-text.ts';
import { messageOf } from '../../base/errors.ts';
import type { Clock, Jobs, Log } from '../../base/host/host.ts';
import { sumOf } from '../../base/lists/sums.ts';
import { type MaybePromise, thenOrNow } from '../../base/maybe-promise.ts';
import type { Dot } from '../causality/dot.ts';
import { BUILT_IN_FUNCTIONS } from './built-in-functions.ts';
import { type MergeInput, type MergeRule, mergeAll } from './merge-function.ts';
import { type MergeOutcome, UserModuleRunner } from './user-module-runner.ts';

export interface MergerDependencies {
  readonly guests: Jobs;
  readonly clock: Clock;
  readonly log: Log;
}

/** Number of merges by their outcome. */
export interface MergeCounters {
  merged: number;
  /** Number of merges in which the function threw or returned an invalid value. */
  failed: number;
  /** Number of merges that were terminated at their time limit or waited too long to start. */
  late: number;
}

export type Merging =
  | { readonly kind: 'merged'; readonly value: Buffer }
  | { readonly kind: 'unmerged'; readonly why: string };

export interface MergeTask {
  readonly rule: MergeRule;
  /** The siblings, oldest first, so that all nodes merge them in the same order. */
  readonly inputs: readonly MergeInput[];
  /** Dots of the siblings, in the same order. */
  readonly dots: readonly Dot[];
  /** Maximum size of the result. */
  readonly bytesMax: number;
  /** Name of the keyspace, for the log. */
  readonly keyspace: string;
  /** The key, for the log. */
  readonly key: Buffer;
}

/**
 * Total size of siblings up to which built-in functions run synchronously. `set-union`, the slowest
 * of them, takes two milliseconds for it.
 */
const SYNC_MERGE_BYTES_MAX = 32 * 1024;
/** Time limit of built-in functions: five times what the largest object takes. */
const BUILT_IN_LIMIT_MS = 1_000;
const LOG_PAUSE_MS = 1_000;
/**
 * Maximum length of a failure reason. A module's error message may contain a whole value, but must
 * fit into an HTTP response header.
 */
const REASON_CHARACTERS_MAX = 300;
const KEY_CHARACTERS_MAX = 100;

export class Merger {
  readonly counters: MergeCounters = { merged: 0, failed: 0, late: 0 };
  readonly #modules: UserModuleRunner;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #cache = new MergeCache();
  #logAfterMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: MergerDependencies) {
    this.#modules = new UserModuleRunner(dependencies);
    this.#clock = dependencies.clock;
    this.#log = dependencies.log;
  }

  /** Whether reads must convert a value without siblings: see MergeFunction. */
  convertsSingleValue({ name, module }: MergeRule): boolean {
    return module === undefined && BUILT_IN_FUNCTIONS[name]?.convertsSingleValue === true;
  }

  /**
   * Converts a value without siblings. Resolves with undefined if the function fails; the stored
   * value is then returned to the reader. Never throws or rejects.
   */
  convertSingleValue(task: MergeTask): MaybePromise<Buffer | undefined> {
    return thenOrNow(this.#run(task), (each) => (each.kind === 'merged' ? each.value : undefined));
  }

  /** Merges two or more siblings. Never throws or rejects. */
  merge(task: MergeTask): MaybePromise<Merging> {
    return thenOrNow(this.#run(task), (each) => this.#outcomeOf(task, each));
  }

  #run(task: MergeTask): MaybePromise<MergeOutcome> {
    const { name, module, limitMs } = task.rule;
    if (module !== undefined) return this.#runCached(task, module, limitMs);
    const bytes = sumOf(task.inputs, ({ value }) => value.length);
    if (bytes <= SYNC_MERGE_BYTES_MAX) return mergedByBuiltIn(name, task.inputs);
    return this.#runCached(task, name, BUILT_IN_LIMIT_MS);
  }

  /** Merges on the user-module thread, unless the result is cached. */
  #runCached(
    { inputs, dots }: MergeTask,
    module: string,
    limitMs: number,
  ): MaybePromise<MergeOutcome> {
    const siblings = [module, ...dots.map(({ actor, counter }) => `${actor}:${counter}`)].join(' ');
    const known = this.#cache.get(siblings, this.#clock.monotonicMs());
    if (known !== undefined) return known;
    const merge = this.#modules.merge(module, inputs, limitMs);
    return this.#cache.keep(siblings, merge, () => this.#clock.monotonicMs());
  }

  #outcomeOf(task: MergeTask, merge: MergeOutcome): Merging {
    if (merge.kind !== 'merged') {
      return this.#failure(task, merge.kind === 'failed' ? 'failed' : 'late', merge.why);
    }
    const { value } = merge;
    if (value.length > task.bytesMax) {
      const why = `the merged value has ${value.length} bytes; the maximum is ${task.bytesMax}`;
      return this.#failure(task, 'failed', why);
    }
    this.counters.merged += 1;
    return { kind: 'merged', value };
  }

  #failure(task: MergeTask, kind: 'failed' | 'late', whole: string): Merging {
    this.counters[kind] += 1;
    const why = whole.slice(0, REASON_CHARACTERS_MAX);
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#logAfterMs) {
      this.#logAfterMs = nowMs + LOG_PAUSE_MS;
      const { keyspace, rule, inputs } = task;
      const key = printable(task.key).slice(0, KEY_CHARACTERS_MAX);
      const what = { keyspace, key, merge: rule.name, siblings: inputs.length, why };
      this.#log.warn('siblings not merged', what);
    }
    return { kind: 'unmerged', why };
  }
}

function mergedByBuiltIn(name: string, inputs: readonly MergeInput[]): MergeOutcome {
  const fn = BUILT_IN_FUNCTIONS[name];
  try {
    if (fn === undefined) throw new Error(`there is no merge function "${name}"`);
    return { kind: 'merged', value: Buffer.from(mergeAll(fn, inputs)) };
  } catch (error) {
    return { kind: 'failed', why: messageOf(error) };
  }
}

/**
 * Maximum total size of cached results: hundreds of shopping carts of a few KB, or twice the
 * largest object.
 */
const BYTES_MAX = 8 * 1024 * 1024;
const ENTRIES_MAX = 4_096;
/**
 * How long a failure is cached. The merge is retried afterwards, because it may have timed out only
 * on a busy machine.
 */
const FAILURE_CACHE_MS = 5_000;

interface CacheEntry {
  merge: MaybePromise<MergeOutcome>;
  bytes: number;
  untilMs: number;
}

/**
 * A cache of merges that ran on the user-module thread. A dot identifies one value forever, so the
 * same dots always give the same result and are merged only once; reads that arrive during a merge
 * wait for it. The main purpose is to cache failures. Otherwise repeated reads of one key whose
 * siblings send a function into an endless loop would block the thread for all other keys.
 */
export class MergeCache {
  /** Maps the dots of the siblings to their merge, oldest first. */
  readonly #entries = new Map<string, CacheEntry>();
  #bytes = 0;

  get(siblings: string, nowMs: number): MaybePromise<MergeOutcome> | undefined {
    const known = this.#entries.get(siblings);
    if (known === undefined || known.untilMs > nowMs) return known?.merge;
    this.#evict(siblings, known);
    return undefined;
  }

  /**
   * Caches a merge that has started. `merge` must not reject. `nowMs` is called when it has ended.
   */
  keep(siblings: string, merge: Promise<MergeOutcome>, nowMs: () => number): Promise<MergeOutcome> {
    const known: CacheEntry = { merge, bytes: 0, untilMs: Number.POSITIVE_INFINITY };
    this.#entries.set(siblings, known);
    return merge.then((outcome) => {
      if (this.#entries.get(siblings) === known) this.#conclude(siblings, known, outcome, nowMs());
      return outcome;
    });
  }

  #conclude(siblings: string, known: CacheEntry, outcome: MergeOutcome, nowMs: number): void {
    if (outcome.kind === 'unbegun') {
      this.#evict(siblings, known);
      return;
    }
    known.merge = outcome;
    if (outcome.kind === 'merged') known.bytes = outcome.value.length;
    else known.untilMs = nowMs + FAILURE_CACHE_MS;
    this.#bytes += known.bytes;
    for (const [name, oldest] of this.#entries) {
      if (this.#bytes <= BYTES_MAX && this.#entries.size <= ENTRIES_MAX) break;
      this.#evict(name, oldest);
    }
  }

  #evict(siblings: string, known: CacheEntry): void {
    this.#entries.delete(siblings);
    this.#bytes -= known.bytes;
  }
}
