// The loads of an import, at most one for each keyspace. Whatever keeps a load from beginning is no
// failure, because the import can write with commands, which need fewer rights and routes.

import { KvorumError } from '../../../../base/errors.ts';
import { SLOT_COUNT } from '../../../../base/ids.ts';
import type { ClusterCopies } from '../../backup/cluster-copies.ts';
import { describeRefusal, type LoadRefusal, TableLoad } from '../../load/table-load.ts';
import type { ImportTarget } from './import-target.ts';

export interface LoadOptions {
  /** Connects to the HTTP API of the target. */
  openCluster(): Promise<ClusterCopies>;
  onNote(text: string): void;
}

export interface SourceSize {
  readonly keys: number;
  /** The size of the keys and their values. */
  readonly bytes: number;
}

/** Only commands stop at a size limit, so the stored size of the keys is estimated generously. */
const KEY_OVERHEAD_BYTES = 100;
const SIZE_MARGIN = 2;

/** Undefined if the target is a Redis server. */
type Attempt = TableLoad | LoadRefusal | undefined;

export class KeyspaceLoads {
  readonly #target: ImportTarget;
  readonly #options: LoadOptions;
  readonly #attempts = new Map<string, Promise<Attempt>>();
  readonly #explained = new Set<string>();
  #cluster: Promise<ClusterCopies | undefined> | undefined;

  constructor(target: ImportTarget, options: LoadOptions) {
    this.#target = target;
    this.#options = options;
  }

  /**
   * Begins a load before its keys are known, so that clients who start to write meanwhile do not
   * force the import to use commands.
   */
  beginEarly(keyspace: string): void {
    const review = async (attempt: Attempt) => {
      // The cluster may be ready for a load by the time the source has been read.
      if (!(attempt instanceof TableLoad)) this.#attempts.delete(keyspace);
      // A running load suspends the purges and the anti-entropy of its keyspace.
      else if (attempt.fromSlot === SLOT_COUNT) await attempt.end();
    };
    // A failure is reported when the load is awaited.
    this.#attempt(keyspace).then(review, () => undefined);
  }

  /**
   * Returns undefined if the keyspace must be written with commands. `size` is that of all that
   * remains to be written, because the keyspaces share a size limit.
   */
  async begin(keyspace: string, size: SourceSize): Promise<TableLoad | undefined> {
    const attempt = await this.#attempt(await this.#findAlias(keyspace));
    const storedBytes = SIZE_MARGIN * (size.bytes + KEY_OVERHEAD_BYTES * size.keys);
    if (attempt instanceof TableLoad && storedBytes < attempt.allowedBytes) return attempt;
    await this.end(keyspace);
    if (attempt instanceof TableLoad) this.#explain('the keys may reach the size limit');
    else if (attempt !== undefined) this.#explain(attempt.refusal);
    return undefined;
  }

  /** Ends a load that an earlier import has left. */
  async endEarlier(keyspace: string, time: number): Promise<void> {
    await TableLoad.end(await this.#options.openCluster(), keyspace, time);
  }

  /** Never rejects. */
  async end(keyspace: string): Promise<void> {
    const alias = await this.#findAlias(keyspace);
    const attempt = await this.#attempts.get(alias)?.catch(() => undefined);
    this.#attempts.delete(alias);
    if (attempt instanceof TableLoad) await attempt.end();
  }

  async endAll(): Promise<void> {
    await Promise.all([...this.#attempts.keys()].map((keyspace) => this.end(keyspace)));
  }

  /** Resolves with undefined if the target is a Redis server. */
  connect(): Promise<ClusterCopies | undefined> {
    this.#cluster ??= this.#open();
    return this.#cluster;
  }

  #explain(reason: string): void {
    if (this.#explained.has(reason)) return;
    this.#explained.add(reason);
    this.#options.onNote(describeRefusal(reason));
  }

  /** A load may have begun under the number of a keyspace for which the source has a name. */
  async #findAlias(keyspace: string): Promise<string> {
    for (const [alias, pending] of this.#attempts) {
      const attempt = await pending.catch(() => undefined);
      if (attempt instanceof TableLoad && attempt.keyspaceName === keyspace) return alias;
    }
    return keyspace;
  }

  #attempt(keyspace: string): Promise<Attempt> {
    return this.#attempts.getOrInsertComputed(keyspace, () => this.#request(keyspace));
  }

  async #request(keyspace: string): Promise<Attempt> {
    try {
      const cluster = await this.connect();
      return cluster && (await TableLoad.begin(cluster, keyspace));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#cluster = undefined;
      return { refusal: error.message };
    }
  }

  /** Redis would log an HTTP request as an attack. */
  async #open(): Promise<ClusterCopies | undefined> {
    return (await this.#target.isRedis()) ? undefined : await this.#options.openCluster();
  }
}
