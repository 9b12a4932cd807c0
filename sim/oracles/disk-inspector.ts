// Reads what a power cut would leave on the disk of a node at this moment, and compares it with the
// previous inspection of that disk.
//
//   O9   forgotten: a node that holds a slot never loses what it had durably. It still has the
//        value, or one that replaced it, or a purge watermark that covers it. Other replicas would
//        soon repair such a loss, so it must be checked on each disk alone.
//   O6   unaccounted: each hint has the copy that it refers to, except after a flush or a drop
//        of damaged slots. They remove the copies and leave the hints until their delivery.

import { isSameDot } from '../../src/causality/dot.ts';
import { subsumes } from '../../src/causality/siblings.ts';
import type { StoredObject } from '../../src/causality/stored-object.ts';
import { covers } from '../../src/causality/version-vector.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, objectOn, slotAtOf } from '../cluster/disk-image.ts';
import type { History } from './history.ts';
import { holdersIn } from './topology-history.ts';

interface Inspection {
  /**
   * Number of the inspection. Images are read while the run goes on, and may be complete out of
   * order.
   */
  readonly number: number;
  readonly image: DiskImage;
}

export class DiskInspector {
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #seen = new Map<string, Inspection>();
  /** By node: number of the first inspection of its present disk. */
  readonly #replaced = new Map<string, number>();
  readonly #spoiled = new Set<string>();
  readonly #notes: Promise<unknown>[] = [];
  #count = 0;

  constructor(cluster: SimCluster, history: History) {
    this.#cluster = cluster;
    this.#history = history;
  }

  /** What a power cut would leave at this moment. Rejects if a node could not open that disk. */
  async inspect(name: string): Promise<DiskImage> {
    const number = this.#nextNumber();
    const image = await this.#cluster.durableContents(name);
    this.#compare(name, { number, image });
    return image;
  }

  /** The same for all nodes at the same moment, by their names. */
  async inspectAll(): Promise<ReadonlyMap<string, DiskImage>> {
    const inspections = this.#cluster.everybody().map(async (name) => {
      return [name, await this.inspect(name)] as const;
    });
    return new Map(await Promise.all(inspections));
  }

  /** Records the present state for later comparisons, without waiting until it is read. */
  note(name: string): void {
    const noted = this.inspect(name).catch((error) => {
      this.#history.violations.push(`unreadable: a power cut would leave a disk with ${error}`);
    });
    this.#notes.push(noted);
  }

  /** The disk of a node that is down for good. */
  async inspectFinal(name: string): Promise<DiskImage> {
    const image = await this.#cluster.contents(name);
    this.#compare(name, { number: this.#nextNumber(), image });
    return image;
  }

  /** Excludes the disk from comparisons until mend(): the node drops slots that it cannot read. */
  spoil(name: string): void {
    this.#spoiled.add(name);
  }

  /** The node has repaired the damage that spoil() announced. */
  mend(name: string): void {
    if (this.#spoiled.delete(name)) this.forget(name);
  }

  /** The node has another disk from now on. */
  forget(name: string): void {
    this.#replaced.set(name, this.#nextNumber());
    this.#seen.delete(name);
  }

  /** Resolves when all states are read that note() was called for. */
  async finish(): Promise<void> {
    await Promise.all(this.#notes);
  }

  #nextNumber(): number {
    this.#count += 1;
    return this.#count;
  }

  #compare(name: string, now: Inspection): void {
    if (this.#spoiled.has(name) || now.number < (this.#replaced.get(name) ?? 0)) return;
    const before = this.#seen.get(name);
    if (before !== undefined && before.number > now.number) return;
    this.#seen.set(name, now);
    const hollow = [...now.image.hinted].filter((key) => {
      return isNothing(objectOn(now.image, key)) && !this.#history.isFlushed(key);
    });
    if (hollow.length > 0 && !this.#history.droppedMs.has(name)) {
      this.#history.violations.push(`unaccounted: ${name} has hints of [${hollow}], and no copies`);
    }
    if (before === undefined) return;
    const [from, to] = [before.image.topology.epoch, now.image.topology.epoch];
    const topologies = this.#cluster.chronicle.between(from, to);
    const isHolder = (key: string) =>
      topologies.every((each) => holdersIn(each, key).includes(name));
    const keys = new Set([...before.image.objects.keys(), ...now.image.objects.keys()]);
    for (const key of keys) {
      const [was, is] = [objectOn(before.image, key), objectOn(now.image, key)];
      if (!isHolder(key) || subsumes(is, was)) continue;
      const isNew = !before.image.objects.has(key) && now.image.objects.has(key);
      if (isNew && this.#keepsPurged(key, was, is)) continue;
      this.#history.violations.push(
        `forgotten: ${name} had ${list(was)} of ${key}, has ${list(is)}`,
      );
    }
  }

  /**
   * Whether a key that was absent still hides the acknowledged writes that its watermark covered.
   * It may lack the rest: a flush of the memtable can put a watermark on the disk before the log
   * does, and until then the node goes by the one before.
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

function isNothing({ context }: StoredObject): boolean {
  return context.length === 0;
}

function list({ siblings }: StoredObject): string {
  const values = siblings.map(({ isTombstone, value }) => (isTombstone ? 'a tombstone' : value));
  return `[${values.join(', ')}]`;
}
