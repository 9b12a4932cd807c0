// Decides, before the first write, where each key of a source goes and which keys are left out.

import { setImmediate as nextTick } from 'node:timers/promises';
import type { CollectionType } from '../../../../base/data-types.ts';
import { badOption, hasCode, KvorumError } from '../../../../base/errors.ts';
import { isMergeableType } from '../../../../parts/datatypes/elements.ts';
import { findInliningObstacle } from '../../../../parts/datatypes/inlining.ts';
import {
  isExpiredKey,
  isUnsupportedKey,
  KEY_BYTES_MAX,
  LONG_KEY,
  type SourceItem,
} from '../../entries/entry.ts';
import { excerpt, Omissions } from '../../entries/omissions.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { findListed, type ListedKeyspace } from '../../listed-keyspaces.ts';
import { formatInteger } from '../../progress.ts';
import { prepareCollection } from './collection-writer.ts';
import { updateChecksum } from './import-records.ts';
import type { ImportTarget } from './import-target.ts';
import { TargetFeatures } from './target-features.ts';

/** Sockets and timers get a turn after this many keys. */
export const KEYS_PER_TICK = 50_000;

export interface PlanOptions {
  /** The target keyspace for all keys; undefined if each key goes to the keyspace that it names. */
  readonly keyspace: string | undefined;
  /** Whether the keyspaces of the target will be compared with the source. */
  readonly compares: boolean;
}

export class ImportPlan {
  /** Maps each target keyspace to the source keyspaces that are imported into it. */
  readonly sources = new Map<string, string[]>();
  /** The keyspaces of the target; undefined if they are not needed, or cannot be listed. */
  targetKeyspaces: readonly ListedKeyspace[] | undefined;
  /** Maps each source keyspace to its number of importable keys. */
  readonly counts = new Map<string, number>();
  /** Maps each source keyspace to the size of all its keys and values. */
  readonly bytes = new Map<string, number>();
  /** The keys that cannot be imported. */
  readonly unsupportedKeys = new Omissions();
  /** The importable keys that would lose a detail; filled by findPartialKeys(). */
  readonly partialKeys = new Omissions();
  /** Maps each source keyspace to its target keyspace, if it has one. */
  readonly #destinations = new Map<string, string>();
  /** Maps each source keyspace to the checksum of the names of its importable keys. */
  readonly #checksums = new Map<string, number>();
  /** The types of the collections in the source. */
  readonly #types = new Set<CollectionType>();
  /** For each of these types, why the target cannot store it. */
  readonly #obstacles = new Map<CollectionType, string | undefined>();
  /** The source keyspaces whose targets are known to be active-active. */
  readonly #activeActive = new Set<string>();
  #isKeyspaceMissing = false;

  /**
   * Builds the plan and opens the target keyspaces. Rejects with BAD_OPTION, or if the target is
   * unreachable.
   */
  static async make(
    content: SourceContent,
    target: ImportTarget,
    options: PlanOptions,
  ): Promise<ImportPlan> {
    const plan = new ImportPlan();
    await plan.#route(content, target, options);
    plan.#refuseCollisions(content);
    const nowMs = Date.now();
    let visited = 0;
    for (const found of content.keys.all({ hasValues: false })) {
      if (++visited % KEYS_PER_TICK === 0) await nextTick();
      const { keyspace, key } = found;
      plan.bytes.set(keyspace, (plan.bytes.get(keyspace) ?? 0) + found.sizeBytes);
      if ('envelope' in found && !plan.#types.has(found.type)) {
        plan.#types.add(found.type);
        plan.#obstacles.set(found.type, await new TargetFeatures(target).findObstacle(found.type));
      }
      const reason = plan.reasonToSkip(found);
      if (reason === undefined) plan.#count(found, 1);
      else if (!isExpiredKey(found, nowMs)) plan.unsupportedKeys.add(reason, key);
    }
    if (plan.#types.values().some(isMergeableType))
      await plan.#excludeUnmergeableKeys(content, target);
    return plan;
  }

  /** Takes the collections out of the plan that their active-active keyspace cannot store. */
  async #excludeUnmergeableKeys({ keys }: SourceContent, target: ImportTarget): Promise<void> {
    const listed = this.targetKeyspaces ?? (await target.listIfCountable());
    let visited = 0;
    for (const [keyspace, destination] of this.#destinations) {
      if (!findListed(listed, destination)?.isActiveActive) continue;
      for (const found of keys.all({ keyspace, hasValues: true })) {
        if (++visited % KEYS_PER_TICK === 0) await nextTick();
        if (!('envelope' in found) || this.reasonToSkip(found) !== undefined) continue;
        const obstacle = findInliningObstacle(found.envelope);
        if (obstacle === undefined) continue;
        this.#count(found, -1);
        if (!isExpiredKey(found, Date.now())) this.unsupportedKeys.add(obstacle, found.key);
      }
      this.#activeActive.add(keyspace);
    }
  }

  #count({ key, keyspace }: SourceItem, sign: 1 | -1): void {
    this.counts.set(keyspace, (this.counts.get(keyspace) ?? 0) + sign);
    this.#checksums.set(keyspace, updateChecksum(this.#checksums.get(keyspace) ?? 0, key, sign));
  }

  /** Returns the checksum of the importable keys of these source keyspaces. */
  checksumOf(sources: readonly string[]): number {
    return sources.reduce((sum, source) => (sum + (this.#checksums.get(source) ?? 0)) >>> 0, 0);
  }

  get importable(): number {
    return [...this.counts.values()].reduce((sum, count) => sum + count, 0);
  }

  get totalBytes(): number {
    return [...this.bytes.values()].reduce((sum, bytes) => sum + bytes, 0);
  }

  destinationOf(keyspace: string): string | undefined {
    return this.#destinations.get(keyspace);
  }

  /** Whether reasonToSkip() needs the keys of this source keyspace with their values. */
  needsValues(keyspace: string): boolean {
    return this.#activeActive.has(keyspace);
  }

  /** Returns why a key cannot be imported, or undefined if it can. */
  reasonToSkip(found: SourceItem): string | undefined {
    if (isUnsupportedKey(found))
      return `${found.misfit}${found.mayBeEmpty ? ', possibly empty' : ''}`;
    if (found.key.length > KEY_BYTES_MAX) return LONG_KEY;
    const obstacle = 'envelope' in found ? this.#obstacles.get(found.type) : undefined;
    if (obstacle !== undefined) return obstacle;
    if ('envelope' in found && this.#activeActive.has(found.keyspace)) {
      return findInliningObstacle(found.envelope);
    }
    if (this.#destinations.has(found.keyspace)) return undefined;
    return `key for keyspace ${found.keyspace}, which does not exist`;
  }

  /** Finds the collections that use a feature which the target lacks. */
  async findPartialKeys({ keys }: SourceContent, target: ImportTarget): Promise<void> {
    const features = new TargetFeatures(target);
    const affected = new Set<CollectionType>();
    for (const type of this.#types) if (!(await features.supportsFully(type))) affected.add(type);
    if (affected.size === 0) return;
    for (const found of keys.all({ hasValues: true })) {
      if (!('envelope' in found) || !affected.has(found.type)) continue;
      if (this.reasonToSkip(found) !== undefined || isExpiredKey(found, Date.now())) continue;
      const { loss } = await features.adapt(prepareCollection(keys, found));
      if (loss !== undefined) this.partialKeys.add(loss, found.key);
    }
  }

  /** Throws unless everything in the source can be imported. */
  refuseOmissions({ name, omissions }: SourceContent): void {
    const lines = [this.unsupportedKeys, this.partialKeys, omissions].flatMap((each) =>
      each.lines(),
    );
    if (lines.length === 0) return;
    const others =
      this.partialKeys.count > 0
        ? 'imports the rest'
        : `imports the other ${formatInteger(this.importable)}`;
    const define = this.#isKeyspaceMissing
      ? ' Or define the keyspace, or choose one: --keyspace.'
      : '';
    const fix = `Nothing was written. --skip-unsupported skips them and ${others}.${define}`;
    const code = this.#isKeyspaceMissing ? 'NO_SUCH_KEYSPACE' : 'BAD_OPTION';
    throw new KvorumError(
      code,
      `${name} contains data that the target cannot store: ${lines.join(', ')}`,
      fix,
    );
  }

  async #route(content: SourceContent, target: ImportTarget, options: PlanOptions): Promise<void> {
    const { keyspace: chosen, compares } = options;
    const named = content.database === undefined ? content.keys.keyspaces() : [content.database];
    if (chosen !== undefined) await target.open(chosen);
    for (const keyspace of named) {
      try {
        await target.open(chosen ?? keyspace);
        this.#destinations.set(keyspace, chosen ?? keyspace);
      } catch (error) {
        if (!hasCode(error, 'NO_SUCH_KEYSPACE')) throw error;
        this.#isKeyspaceMissing = true;
      }
    }
    if (chosen === undefined && this.#destinations.size === 0) await target.open('0');
    // A keyspace has a name and a number, and a JSON file may use both.
    const mayHaveAliases = named.length > 1 && named.some((keyspace) => !/^\d+$/.test(keyspace));
    if (compares || mayHaveAliases) this.targetKeyspaces = await target.listKeyspaces();
    const nameOf = (nameOrNumber: string) => {
      return findListed(this.targetKeyspaces, nameOrNumber)?.name ?? nameOrNumber;
    };
    if (chosen !== undefined) this.sources.set(nameOf(chosen), []);
    for (const [keyspace, destination] of this.#destinations) {
      this.sources.getOrInsert(nameOf(destination), []).push(keyspace);
    }
  }

  #refuseCollisions(content: SourceContent): void {
    for (const [name, sources] of this.sources) {
      const key = sources.length > 1 ? content.keys.findSharedKey(sources, Date.now()) : undefined;
      if (key === undefined) continue;
      const containing = sources.filter((keyspace) => content.keys.peek(keyspace, key));
      const what = `the key ${excerpt(key)} is in the keyspaces ${containing.join(' and ')}`;
      const fix = 'Nothing was written. Give each its own keyspace, or remove one of the keys.';
      throw badOption(`${what} of ${content.name}, which all go to keyspace ${name}`, fix);
    }
  }
}
