// The database that `kvorum import --follow` keeps equal to a feed, in a Redis server or in another
// Kvorum cluster. The first step is to empty it, so it must not be the source or lead back to it.

import { badOption, hasCode } from '../../../../base/errors.ts';
import type { Word } from '../../../client/executor.ts';
import { scanPages } from '../../../client/scan-pages.ts';
import type { FeedHeader } from '../../entries/feed-lines.ts';
import { retryIfIndeterminate } from '../../retry.ts';
import { FENCE_KEY } from '../follow/fenced-target.ts';
import type { ImportTarget } from '../target/import-target.ts';

const SCAN_COUNT = 1_000;

export class FeedTarget {
  readonly server: ImportTarget;
  readonly keyspace: string;
  readonly #pattern: string;
  /** Undefined for a Redis server. */
  readonly #clusterUuid: string | undefined;

  /**
   * Without a `chosen` keyspace, the target has the source's name in Kvorum, and its number in
   * Redis. Rejects with BAD_OPTION, or if the server is unreachable.
   */
  static async open(
    server: ImportTarget,
    chosen: string | undefined,
    header: FeedHeader,
  ): Promise<FeedTarget> {
    await server.open(chosen ?? '0');
    const clusterUuid = await askIfAllowed(server, 'KV.CLUSTER');
    const number = String(header.database ?? header.keyspace);
    const keyspace = chosen ?? (clusterUuid === undefined ? number : header.keyspace);
    const mayBeSource =
      header.database === undefined ||
      keyspace === header.keyspace ||
      Number(keyspace) === header.database;
    if (clusterUuid === header.cluster && mayBeSource) {
      const why = `the import would overwrite its own source, keyspace ${header.keyspace}`;
      throw badOption(why, 'Nothing was written. Give the address of the target with --url.');
    }
    if (clusterUuid === undefined) await checkRedis(server, header);
    await server.open(keyspace);
    return new FeedTarget(server, { keyspace, clusterUuid, prefix: header.prefix ?? '' });
  }

  private constructor(
    server: ImportTarget,
    place: { keyspace: string; clusterUuid: string | undefined; prefix: string },
  ) {
    this.server = server;
    this.keyspace = place.keyspace;
    this.#clusterUuid = place.clusterUuid;
    this.#pattern = `${place.prefix.replaceAll(/[*?[\]\\]/g, '\\$&')}*`;
  }

  /**
   * Returns a name that changes when the target may have lost acknowledged writes, as Redis does in
   * a restart or a failover.
   */
  async identify(): Promise<string> {
    if (this.#clusterUuid !== undefined) return `${this.#clusterUuid}/${this.keyspace}`;
    const info = await this.server.sendToAny({ words: ['INFO', 'server'], isRead: true });
    return `${/^run_id:(\w+)/m.exec(String(info))?.[1] ?? 'redis'}/${this.keyspace}`;
  }

  /** Returns any key with the feed's prefix. */
  async findKey(): Promise<Buffer | undefined> {
    for await (const [key] of this.#scan()) if (key !== undefined) return key;
    return undefined;
  }

  /** Deletes the keys with the feed's prefix. */
  async clear(): Promise<void> {
    for await (const keys of this.#scan()) await this.delete(keys);
  }

  async delete(keys: readonly Buffer[]): Promise<void> {
    const deletions = keys.map((key) => {
      const request = { key, words: ['UNLINK', key], isRead: false };
      return retryIfIndeterminate(() => this.server.send(this.keyspace, request));
    });
    await Promise.all(deletions);
  }

  #scan(): AsyncGenerator<Buffer[], void> {
    const command = this.#clusterUuid === undefined ? 'SCAN' : 'KV.SCAN';
    return scanPages((cursor) => {
      const words = [command, cursor, 'MATCH', this.#pattern, 'COUNT', SCAN_COUNT];
      return this.server.send(this.keyspace, { key: undefined, words, isRead: true });
    });
  }
}

async function checkRedis(server: ImportTarget, header: FeedHeader): Promise<void> {
  const info = String(await server.sendToAny({ words: ['INFO'], isRead: true }));
  if (/^# Kvorum/im.test(info)) {
    const why = 'the target does not tell its cluster UUID, so it may be the source';
    throw badOption(why, 'Nothing was written. Upgrade the target, and allow KV.CLUSTER.');
  }
  if (/^cluster_enabled:1/m.test(info)) {
    const fix = 'Follow into a single Redis server, or stop the writers and omit --follow.';
    throw badOption('--follow cannot write to a Redis Cluster', fix);
  }
  const replicas = await askIfAllowed(server, 'CLIENT', 'LIST', 'TYPE', 'replica');
  if (replicas?.includes(' name=kvorum-import')) {
    const why = 'another kvorum import follows the target, and would send these writes back';
    throw badOption(why, 'Nothing was written. Finish that import with --cutover first.');
  }
  // An importer that has stopped is not among the replicas.
  if (header.awaitsCutover) {
    throw badOption(
      `keyspace ${header.keyspace} has had no cutover, so the target may have newer data`,
      'Nothing was written. Follow the source again, and finish with --cutover. If the source is ' +
        `lost, delete the key ${FENCE_KEY}.`,
    );
  }
}

/** Resolves with undefined if the server lacks or forbids the command. */
async function askIfAllowed(server: ImportTarget, ...words: Word[]): Promise<string | undefined> {
  try {
    return (await server.sendToAny({ words, isRead: true }))?.toString();
  } catch (error) {
    if (hasCode(error, 'BAD_OPTION') || hasCode(error, 'NOT_PERMITTED')) return undefined;
    throw error;
  }
}
