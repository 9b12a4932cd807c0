// Fetches the slots whose digests differ from those of the previous backup. A slot with the same
// digest has the same contents, so the files of earlier backups and of interrupted attempts serve
// for it.

import { ALL_SLOTS, type KeyspaceNumber, type Slot } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import { decodeParts, type SlotPart } from '../../../cluster/keyspace/slot-reads/slot-part.ts';
import {
  type BackupCursor,
  type BackupPortion,
  type BackupPortionRequest,
  decodeItems,
  isPage,
  type KeyspaceOutline,
  nameSource,
  splitDigest,
  UNKNOWN_DIGEST,
} from '../../../cluster/node/backup-format.ts';
import type { ProgressState } from '../progress.ts';
import type { RunWriter } from './run-writer.ts';
import type { SavedSlots } from './saved-slots.ts';
import type { PartKind } from './slot-file.ts';
import { findChangedSlots, type SlotReader } from './slot-reader.ts';

/** Counts of the data fetched for a backup. */
export interface FetchCounts {
  slots: number;
  keys: number;
  bytes: number;
}

/** A keyspace in a snapshot (keyspace/snapshot/backup-portions.ts). */
export interface PortionSource {
  readOutline(): Promise<KeyspaceOutline>;
  readPortion(request: BackupPortionRequest): Promise<BackupPortion>;
}

export interface FetchTarget {
  readonly saved: SavedSlots;
  /** The files of `saved` that are not from the backup which the cursors describe. */
  readonly leftovers: ReadonlySet<string>;
  readonly writer: RunWriter;
  readonly fetched: FetchCounts;
  /** The share refers to the current keyspace. */
  onProgress(state: ProgressState): void;
}

export class SlotFetcher {
  readonly #target: FetchTarget;

  constructor(target: FetchTarget) {
    this.#target = target;
  }

  /**
   * Fetches the difference from the backup with the cursor `previous`, and returns the new cursor.
   */
  async fetchChanges(
    keyspace: KeyspaceNumber,
    source: PortionSource,
    previous: BackupCursor,
  ): Promise<Omit<KeyspaceOutline, 'digests'>> {
    const { leftovers, saved } = this.#target;
    const { cursor, digests, flushed } = await source.readOutline();
    const changed = SlotSet.of(findChangedSlots(digests, (slot) => saved.digestOf(keyspace, slot)));
    const baseSources = previous.sources.map((each, slot) => {
      const first = saved.of(keyspace).get(slot as Slot)?.[0];
      return first?.kind === 'whole' && !leftovers.has(first.file) ? each : undefined;
    });
    const sources = [...cursor.sources];
    for await (const portion of readPortions(
      source,
      { ...previous, sources: baseSources },
      changed,
    )) {
      for (const { part, isDelta, source: current } of portion.parts) {
        // After a failover, the parts of one slot may come from different copies.
        const earlier = part.after === undefined ? current : sources[part.slot];
        const isSame = earlier !== undefined && nameSource(earlier) === nameSource(current);
        sources[part.slot] = isSame ? current : undefined;
        const digest =
          isDelta && part.isLast && !isSame ? splitDigest(UNKNOWN_DIGEST) : part.digest;
        await this.#add(keyspace, isDelta ? 'delta' : 'whole', { ...part, digest });
      }
    }
    return { flushed, cursor: { ...cursor, sources } };
  }

  /** Fetches the current contents of whole slots, for a backup without a snapshot. */
  async fetchCurrent(reader: SlotReader): Promise<void> {
    const { number } = reader.keyspace;
    const slots = await reader.listChangedSlots(
      (slot) => this.#target.saved.digestOf(number, slot),
      { partial: true },
    );
    for await (const parts of reader.read(slots)) {
      for (const part of decodeParts(parts)) await this.#add(number, 'chunked', part);
    }
  }

  async #add(keyspace: KeyspaceNumber, kind: PartKind, part: SlotPart): Promise<void> {
    const { fetched, writer } = this.#target;
    fetched.bytes += await writer.add(keyspace, kind, part);
    if (kind !== 'delta') fetched.keys += part.keys;
    else fetched.keys += decodeItems(part.items).filter((item) => !isPage(item)).length;
    if (part.isLast) fetched.slots += 1;
    this.#target.onProgress({ ...fetched, share: part.slot / ALL_SLOTS.toSlot });
  }
}

async function* readPortions(source: PortionSource, base: BackupCursor, slots: SlotSet) {
  const readAfter = ({ next, parts }: BackupPortion) => {
    if (next === undefined) return undefined;
    const resume = next.after && { after: next.after, isDelta: parts.at(-1)?.isDelta === true };
    const rest = slots.within({ ...ALL_SLOTS, fromSlot: next.slot });
    return source.readPortion({ base, slots: rest, resume });
  };
  let reading =
    slots.size === 0 ? undefined : source.readPortion({ base, slots, resume: undefined });
  while (reading !== undefined) {
    const portion = await reading;
    // The node reads the next portion meanwhile. Its failure matters only if it is awaited.
    reading = readAfter(portion);
    reading?.catch(() => undefined);
    yield portion;
  }
}
