// Reads what a power cut would leave on the disk of a node at this moment, and compares it with the
// previous inspection of that disk.
//
// - O9, forgotten: a replica of a slot never loses durable data. It still has the value, a value
//   that replaced it, or a purge watermark that covers it. Other replicas would soon repair such a
//   loss, so each disk must be checked in isolation.
// - O6, unaccounted: every hint has the copy that it refers to, except after a flush or a drop of
//   corrupt slots, which remove the copies but leave the hints until they are delivered.

import { findRecord } from '../../src/cluster/topology/keyspace-records.ts';
import { isSameDot } from '../../src/dynamo/causality/dot.ts';
import { subsumes } from '../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../src/dynamo/causality/stored-object.ts';
import { covers } from '../../src/dynamo/causality/version-vector.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, objectOn, slotAtOf } from '../cluster/disk-image.ts';
import type { History } from './history.ts';
import { replicasOf } from './topology-history.ts';

interface Inspection {
  /**
   * Sequence number of the inspection. Images are read while the run continues and may complete out
   * of order.
   */
  readonly number: number;
  readonly image: DiskImage;
}

export class DiskInspector {
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #seen = new Map<string, Inspection>();
  /** Maps a node's name to the number of the first inspection of its current disk. */
  readonly #replaced = new Map<string, number>();
  readonly #corrupt = new Set<string>();
  readonly #notes: Promise<unknown>[] = [];
  #count = 0;

  constructor(cluster: SimCluster, history: History) {
    this.#cluster = cluster;
    this.#history = history;
  }

  /**
   * Returns the disk image that a power cut would leave at this moment. Rejects if a node could not
   * open that image.
   */
  async inspect(name: string): Promise<DiskImage> {
    const number = this.#nextNumber();
    const image = await this.#cluster.durableContents(name);
    this.#compare(name, { number, image });
    return image;
  }

  /** Inspects all nodes at the same moment. Returns the images by node name. */
  async inspectAll(): Promise<ReadonlyMap<string, DiskImage>> {
    const inspections = this.#cluster.allMembers().map(async (name) => {
      return [name, await this.inspect(name)] as const;
    });
    return new Map(await Promise.all(inspections));
  }

  /**
   * Records the current disk state for later comparisons, without waiting for the read to finish.
   */
  note(name: string): void {
    const noted = this.inspect(name).catch((error) => {
      this.#history.violations.push(
        `unreadable: a power cut would leave a disk that fails with ${error}`,
      );
    });
    this.#notes.push(noted);
  }

  /** Inspects the disk of a node that has stopped permanently. */
  async inspectFinal(name: string): Promise<DiskImage> {
    const image = await this.#cluster.contents(name);
    this.#compare(name, { number: this.#nextNumber(), image });
    return image;
  }

  /**
   * Excludes the disk from comparisons until markRepaired(), because the node drops slots that it
   * cannot read.
   */
  markCorrupt(name: string): void {
    this.#corrupt.add(name);
  }

  /** Records that the node has repaired the corruption reported by markCorrupt(). */
  markRepaired(name: string): void {
    if (this.#corrupt.delete(name)) this.forget(name);
  }

  /** Discards earlier inspections of the node, because its disk was replaced. */
  forget(name: string): void {
    this.#replaced.set(name, this.#nextNumber());
    this.#seen.delete(name);
  }

  /** Resolves when all inspections started by note() have finished. */
  async finish(): Promise<void> {
    await Promise.all(this.#notes);
  }

  /**
   * Whether the key is in a keyspace that the run creates and drops. A drop erases copies on
   * purpose, so that keyspace has an oracle of its own (keyspace-churn.ts).
   */
  #isTransient(key: string): boolean {
    const { definitions } = this.#cluster.topology;
    return (findRecord(definitions, slotAtOf(key).keyspace)?.since ?? 0) > 0;
  }

  #nextNumber(): number {
    this.#count += 1;
    return this.#count;
  }

  #compare(name: string, now: Inspection): void {
    if (this.#corrupt.has(name) || now.number < (this.#replaced.get(name) ?? 0)) return;
    const before = this.#seen.get(name);
    if (before !== undefined && before.number > now.number) return;
    this.#seen.set(name, now);
    const hintsWithoutCopy = [...now.image.hinted].filter((key) => {
      if (this.#isTransient(key)) return false;
      return isEmptyObject(objectOn(now.image, key)) && !this.#history.isFlushed(key);
    });
    if (hintsWithoutCopy.length > 0 && !this.#history.droppedMs.has(name)) {
      this.#history.violations.push(
        `unaccounted: ${name} has hints for [${hintsWithoutCopy}] but no copies`,
      );
    }
    if (before === undefined) return;
    const [from, to] = [before.image.topology.epoch, now.image.topology.epoch];
    const topologies = this.#cluster.topologyHistory.between(from, to);
    const isHolder = (key: string) =>
      topologies.every((each) => replicasOf(each, key).includes(name));
    const keys = new Set([...before.image.objects.keys(), ...now.image.objects.keys()]);
    for (const key of keys) {
      if (this.#isTransient(key)) continue;
      const [was, is] = [objectOn(before.image, key), objectOn(now.image, key)];
      if (!isHolder(key) || subsumes(is, was)) continue;
      const isNew = !before.image.objects.has(key) && now.image.objects.has(key);
      if (isNew && this.#keepsPurged(key, was, is)) continue;
      this.#history.violations.push(
        `forgotten: ${name} had ${list(was)} for ${key}, but now has ${list(is)}`,
      );
    }
  }

  /**
   * Returns whether a previously absent key still hides the acknowledged writes that its watermark
   * covered. The key's context may be missing the rest of the watermark: a memtable flush can make
   * a watermark durable before the log does, and until then the node uses the previous watermark.
   */
  #keepsPurged(name: string, was: StoredObject, is: StoredObject): boolean {
    const { keyspace } = slotAtOf(name);
    const writes = this.#history.writesOf(keyspace, name.slice(name.indexOf('/') + 1));
    return writes.every(({ outcome, dot }) => {
      if (outcome !== 'ok' || dot === undefined || !covers(was.context, dot)) return true;
      return covers(is.context, dot) && !is.siblings.some((each) => isSameDot(each.dot, dot));
    });
  }
}

function isEmptyObject({ context }: StoredObject): boolean {
  return context.length === 0;
}

function list({ siblings }: StoredObject): string {
  const values = siblings.map(({ isTombstone, value }) => (isTombstone ? 'a tombstone' : value));
  return `[${values.join(', ')}]`;
}
