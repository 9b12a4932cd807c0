// Reads the slots of one keyspace over HTTP, with the pages of their collections. The routes of a
// snapshot and the routes of the current data differ only in their prefix.

import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import {
  type ChunkPortion,
  withCollections,
} from '../../../cluster/keyspace/slot-reads/collection-parts.ts';
import { keyspacePath, queryOf } from '../http-request.ts';
import { formatRanges } from '../progress.ts';
import type { ClusterCopies, ClusterKeyspace } from './cluster-copies.ts';
import { readBody } from './read-body.ts';

const DIGEST_BYTES = 8;
/** Maximum number of slots per request. Their list takes at most 12 KB in the request path. */
const SLOTS_PER_REQUEST = 2_048;

interface Portion {
  readonly parts: Buffer;
  readonly next: string | undefined;
}

export interface ReadOptions {
  /** Whether the merge function of the keyspace is applied. Only a snapshot supports that. */
  readonly merged?: boolean;
  /** See withCollections(). */
  readonly onDamaged?: ((key: Buffer) => void) | undefined;
}

export function describeUnseenDataCenter(name: string): string {
  return `nodes of the data center ${name} are away, so its last plain writes may be missing`;
}

export function findChangedSlots(digests: Buffer, knownDigestOf: (slot: Slot) => bigint): Slot[] {
  const changed: Slot[] = [];
  for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
    if (digests.readBigUInt64BE(slot * DIGEST_BYTES) !== knownDigestOf(slot)) changed.push(slot);
  }
  return changed;
}

export class SlotReader {
  readonly keyspace: ClusterKeyspace;
  /** After a partial listing, the data centers whose last writes may be missing. */
  unseenDataCenters: readonly string[] | undefined;
  readonly #cluster: ClusterCopies;
  readonly #path: string;

  /** Without `path`, the reader reads the current data. */
  constructor(
    cluster: ClusterCopies,
    keyspace: ClusterKeyspace,
    path = keyspacePath(keyspace.name),
  ) {
    this.keyspace = keyspace;
    this.#cluster = cluster;
    this.#path = path;
  }

  /**
   * Returns the slots that do not have the known digest. The digest of an empty slot is 0. With
   * `partial`, this and later reads of the current data do without data centers that are away.
   */
  async listChangedSlots(
    knownDigestOf: (slot: Slot) => bigint,
    { partial }: { readonly partial?: true } = {},
  ): Promise<Slot[]> {
    const path = `${this.#path}/digests${queryOf({ partial })}`;
    const digests = await this.#cluster.request({ method: 'GET', path }, (response) => {
      const unseen = response.headers['x-kvorum-unseen']?.toString().split(',');
      this.unseenDataCenters = unseen?.filter((name) => name !== '').map(decodeURIComponent);
      return readBody(response);
    });
    return findChangedSlots(digests, knownDigestOf);
  }

  /** Yields the encoded parts of the slots, and before each part the chunks of its collections. */
  async *read(
    slots: readonly Slot[],
    { merged, onDamaged }: ReadOptions = {},
  ): AsyncGenerator<Buffer> {
    const partial = this.unseenDataCenters !== undefined;
    const readChunk = (cursor: Buffer) => this.#fetchChunk(cursor);
    for (let at = 0; at < slots.length; at += SLOTS_PER_REQUEST) {
      const ranges = formatRanges(slots.slice(at, at + SLOTS_PER_REQUEST)).join(',');
      const fetchFrom = (from?: string) => {
        return this.#fetch(`copies${queryOf({ slots: ranges, from, merged, partial })}`);
      };
      for (let fetching: Promise<Portion> | undefined = fetchFrom(); fetching !== undefined;) {
        const { next, parts }: Portion = await fetching;
        // The node reads the next portion meanwhile. Its failure matters only if it is awaited.
        fetching = next === undefined ? undefined : fetchFrom(next);
        fetching?.catch(() => undefined);
        yield* withCollections(this.keyspace.number, parts, readChunk, onDamaged);
      }
    }
  }

  /** Returns the first parts of a slot, without the pages of collections. */
  async readFirstPortion(slot: Slot): Promise<Buffer> {
    return (await this.#fetch(`copies?slots=${slot}`)).parts;
  }

  async #fetchChunk(cursor: Buffer): Promise<ChunkPortion> {
    const { next, parts } = await this.#fetch(`chunks?from=${cursor.toString('base64url')}`);
    return { parts, next: next === undefined ? undefined : Buffer.from(next, 'base64url') };
  }

  #fetch(resource: string): Promise<Portion> {
    const path = `${this.#path}/${resource}`;
    return this.#cluster.request({ method: 'GET', path }, async (response) => {
      return {
        parts: await readBody(response),
        next: response.headers['x-kvorum-next']?.toString(),
      };
    });
  }
}
