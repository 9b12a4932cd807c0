// Runs one export. It reads a snapshot of the cluster. If the user may not take a snapshot, or the
// cluster cannot, it reads key by key like any client (cluster-reader.ts), and warns about that.

import { assert } from '../../../base/assert.ts';
import { printable } from '../../../base/byte-text.ts';
import { hasCode, KvorumError, messageOf } from '../../../base/errors.ts';
import { sumOf } from '../../../base/lists/sums.ts';
import { Cluster, type ClusterOptions } from '../../client/cluster.ts';
import { ClusterCopies } from '../backup/cluster-copies.ts';
import { ClusterSnapshot } from '../backup/cluster-snapshot.ts';
import type { CollectionPiece, Entry } from '../entries/entry.ts';
import { formatEntryLine } from '../entries/json-entries.ts';
import { toJsonIndex } from '../entries/moved-index.ts';
import type { HttpFlags } from '../http-request.ts';
import { type ListedKeyspace, listKeyspaces } from '../listed-keyspaces.ts';
import type { Progress } from '../progress.ts';
import { readKeyspace } from './cluster-reader.ts';
import { mayReadAllKeys } from './export-omissions.ts';
import type { ExportOutput } from './export-output.ts';
import { readExportedIndexes } from './exported-indexes.ts';
import { readSnapshotEntries } from './snapshot-entries.ts';

/** The lines are written as soon as they have this many characters. */
const WRITE_LENGTH = 1024 * 1024;
/** Listing indexes needs most voters. An export does not, so it waits only this long. */
const LISTING_MS_MAX = 5_000;

export interface ExportRequest {
  readonly http: HttpFlags;
  readonly redis: Omit<ClusterOptions, 'keyspace'>;
  /** The name or number of the only keyspace to export. */
  readonly keyspace: string | undefined;
  /** False to read key by key, even if the cluster could take a snapshot. */
  readonly wantsSnapshot: boolean;
  readonly wantsIndexes: boolean;
  readonly output: ExportOutput;
  readonly progress: Progress;
}

export interface ExportReport {
  readonly keys: number;
  /** The time of the snapshot, in ISO 8601; undefined if the keys were read one by one. */
  readonly snapshotAt: string | undefined;
  readonly indexes: number;
  readonly notes: ReadonlySet<string>;
}

export class ExportRun {
  readonly #request: ExportRequest;
  readonly #notes = new Set<string>();
  #keys = 0;
  #expectedKeys = 0;

  constructor(request: ExportRequest) {
    this.#request = request;
  }

  /** Rejects with SNAPSHOT_LOST, and with any error of the cluster or the output. */
  async run(): Promise<ExportReport> {
    const listed = await this.#listKeyspaces();
    this.#expectedKeys = sumOf(listed, ({ keys }) => keys);
    const snapshot = this.#request.wantsSnapshot ? await this.#takeSnapshot() : undefined;
    try {
      if (snapshot === undefined) await this.#readKeyByKey(listed);
      else await this.#readSnapshot(snapshot);
    } finally {
      this.#request.progress.end();
      await snapshot?.release();
    }
    const snapshotAt = snapshot && new Date(snapshot.takenAtMs).toISOString();
    const names = listed.map(({ name }) => name);
    // The user of a snapshot is an administrator of all keyspaces.
    if (snapshot === undefined) await this.#noteHiddenKeyspaces(names);
    const indexes = this.#request.wantsIndexes ? await this.#writeIndexes(names) : 0;
    return { keys: this.#keys, snapshotAt, indexes, notes: this.#notes };
  }

  /** Returns the number of indexes. */
  async #writeIndexes(keyspaces: readonly string[]): Promise<number> {
    const { output, redis } = this.#request;
    const timeoutMs = Math.min(redis.timeoutMs, LISTING_MS_MAX);
    const warn = (text: string) => this.#notes.add(`warning: ${text}`);
    const listings = keyspaces.map(async (keyspace) => {
      await using cluster = new Cluster({ ...redis, keyspace, timeoutMs });
      const indexes = await readExportedIndexes(cluster, warn);
      return (indexes ?? []).map((index) => JSON.stringify({ keyspace, ...toJsonIndex(index) }));
    });
    const lines = (await Promise.all(listings)).flat();
    if (lines.length > 0) await output.write(`${lines.join('\n')}\n`);
    return lines.length;
  }

  /** A forbidden key fails the export, but a forbidden keyspace is not even listed. */
  async #noteHiddenKeyspaces(listed: readonly string[]): Promise<void> {
    const { keyspace, redis } = this.#request;
    if (keyspace !== undefined) return;
    await using cluster = new Cluster({ ...redis, keyspace: '0' });
    let why = 'its user may not read everything';
    try {
      if (await mayReadAllKeys(cluster, undefined)) return;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      why = `the rights of its user are unknown (${error.message})`;
    }
    const effect = `this export may lack keyspaces other than ${listed.join(', ')}`;
    this.#notes.add(`warning: ${effect}, because ${why}`);
  }

  async #listKeyspaces(): Promise<ListedKeyspace[]> {
    const { keyspace: only, redis } = this.#request;
    const all = await listKeyspaces({ ...redis, keyspace: only ?? '0' });
    const chosen = all.filter(({ number, name }) => {
      return only === undefined || only === name || only === String(number);
    });
    assert(chosen.length > 0, 'a keyspace that can be selected is listed');
    return chosen;
  }

  async #takeSnapshot(): Promise<ClusterSnapshot | undefined> {
    const { http, keyspace, redis } = this.#request;
    let cluster: ClusterCopies | undefined;
    try {
      cluster = await ClusterCopies.open(http);
      return await ClusterSnapshot.take(cluster, { keyspace, retryMs: redis.timeoutMs });
    } catch (error) {
      // Reads may need fewer replicas than a snapshot, as while another data center is down.
      const isRefused = hasCode(error, 'NOT_PERMITTED') || hasCode(error, 'NOT_ENOUGH_REPLICAS');
      // A user without the right to KV.HTTP needs the HTTP port, which may be out of reach.
      const lacksHttp = cluster === undefined && error instanceof KvorumError;
      if (!isRefused && !lacksHttp) throw error;
      const effect = 'this export is not a snapshot, and may have parts of transactions';
      this.#notes.add(`warning: ${effect}: ${messageOf(error)}`);
      return undefined;
    }
  }

  async #readSnapshot(snapshot: ClusterSnapshot): Promise<void> {
    for (const warning of snapshot.warnings) this.#notes.add(`warning: ${warning}`);
    for (const keyspace of snapshot.keyspaces) {
      const onDamaged = (key: Buffer) => {
        const name = `"${printable(key)}" of keyspace ${keyspace.name}`;
        this.#notes.add(`warning: the key ${name} is left out, because it lacks a page`);
      };
      for await (const entries of readSnapshotEntries(snapshot, keyspace, onDamaged))
        await this.#write(entries);
    }
  }

  async #readKeyByKey(keyspaces: readonly ListedKeyspace[]): Promise<void> {
    const { redis } = this.#request;
    for (const keyspace of keyspaces) {
      const notes = await readKeyspace(keyspace, redis, (entries) => this.#write(entries));
      for (const note of notes) this.#notes.add(note);
    }
  }

  async #write(entries: Iterable<Entry | CollectionPiece>): Promise<void> {
    const { output, progress } = this.#request;
    let lines = '';
    for (const entry of entries) {
      if ('values' in entry || !entry.hasMore) this.#keys += 1;
      lines += formatEntryLine(entry);
      if (lines.length < WRITE_LENGTH) continue;
      await output.write(lines);
      lines = '';
    }
    if (lines !== '') await output.write(lines);
    progress.show({ keys: this.#keys, share: Math.min(1, this.#keys / this.#expectedKeys) });
  }
}
