// The property that a backup location survives damage to any one file. The backups are made from a
// real node and restored into it, and its keys are compared with those at the time of the backup.

import { deepEqual, equal, fail, ok, rejects } from 'node:assert/strict';
import * as fc from 'fast-check';
import {
  isBackupFile,
  isCompacted,
  listBackupFiles,
  type Manifest,
  manifestName,
  timeOf,
} from '../../src/tools/admin/backup/backup-directory.ts';
import { type BackupReport, BackupSeries } from '../../src/tools/admin/backup/backup-run.ts';
import type { BackupStore } from '../../src/tools/admin/backup/backup-store.ts';
import { checkFiles } from '../../src/tools/admin/backup/check-backup.ts';
import type { ClusterCopies } from '../../src/tools/admin/backup/cluster-copies.ts';
import { readManifests } from '../../src/tools/admin/backup/manifest-file.ts';
import { Progress } from '../../src/tools/admin/progress.ts';
import { findSavedKeyspace, planRestore } from '../../src/tools/admin/restore/restore-plan.ts';
import { restoreKeys } from '../../src/tools/admin/restore/restore-run.ts';
import { type BackupChoice, selectBackup } from '../../src/tools/admin/restore/select-backup.ts';
import type { RespConnection } from '../../src/tools/client/resp-connection.ts';
import { isThorough } from './inputs/test-repeats.ts';

export interface DamageTarget {
  readonly store: BackupStore;
  readonly cluster: ClusterCopies;
  readonly redis: RespConnection;
  /** These two functions change the location as another program would. */
  write(name: string, bytes: Buffer): Promise<unknown>;
  remove(name: string): Promise<unknown>;
}

export interface Damage {
  readonly kind: 'digit' | 'bit' | 'truncate' | 'remove' | 'add';
  readonly name: string;
  /** Selects the place of a change, or the file of which an added file is a copy. */
  readonly position: number;
}

interface Point {
  readonly manifest: Manifest;
  readonly contents: readonly string[];
}

/** The sixth backup is the first with a compacted file. */
const POINT_COUNT = 7;
const KINDS_FOR_A_FILE = ['digit', 'bit', 'truncate', 'remove'] as const;
const ADDED_NAMES = [
  'Thumbs.db',
  '._backup-0007.json',
  'backup-0002.json~',
  'backup-0002 copy.json',
  'backup-00002.json',
  'notes.new',
  'lock.txt',
  'old/2026/backup-0009.json',
  'backup-0009.json',
  'slots-000050.kvslots',
  'merged-000050.kvslots',
];

export class DamagedBackups {
  readonly points: Point[] = [];
  readonly #target: DamageTarget;
  readonly #originals = new Map<string, Buffer>();
  #round = 0;

  private constructor(target: DamageTarget) {
    this.#target = target;
  }

  /** Empties database 0, and makes a full backup and several incremental and compacted backups. */
  static async create(target: DamageTarget): Promise<DamagedBackups> {
    const backups = new DamagedBackups(target);
    const { redis, store } = target;
    equal(await redis.send('FLUSHDB'), 'OK');
    equal(await redis.send('SET', '{a}constant', 'c'.repeat(20_000)), 'OK');
    while (backups.points.length < POINT_COUNT) {
      const contents = await backups.changeKeys();
      await backups.backUp();
      backups.points.push({ manifest: await selectBackup(store, {}, fail), contents });
    }
    const names = await backups.listNames();
    ok(names.some(isCompacted), 'no backup was compacted');
    for (const name of names) backups.#originals.set(name, await backups.#read(name));
    return backups;
  }

  /** Checks the `examples`, then damage to each file in turn, and then `count` generated cases. */
  async checkProperty(count: number, examples: readonly Damage[]): Promise<void> {
    const kinds = fc.constantFrom<Damage['kind']>(...KINDS_FOR_A_FILE, 'add');
    const damages = kinds.chain((kind) => {
      const name = fc.constantFrom(...(kind === 'add' ? ADDED_NAMES : this.#originals.keys()));
      return fc.record({ kind: fc.constant(kind), name, position: fc.nat() });
    });
    const property = fc.property(damages, async (damage) => {
      const bytes = await this.apply(damage);
      await this.#checkPoints(damage);
      await this.#checkNextBackup(damage, bytes);
    });
    const fixed = [...examples, ...this.#listDamageToEachFile()];
    await fc.assert(property, {
      numRuns: fixed.length + count,
      examples: fixed.map((each): [Damage] => [each]),
      plugins: [fc.unbiased()],
      endOnFailure: true,
    });
  }

  /** The release suite tries each kind of damage on each file. Otherwise the kinds take turns. */
  #listDamageToEachFile(): Damage[] {
    return [...this.#originals].flatMap(([name, { length }], index) => {
      // An empty file has no byte to change.
      const kinds = length === 0 ? (['remove'] as const) : KINDS_FOR_A_FILE;
      const tried = isThorough ? kinds : [pick(kinds, index)];
      return tried.map((kind) => ({ kind, name, position: Math.floor(length / 2) }));
    });
  }

  /** Brings back the original files, damages one file, and returns its new contents. */
  async apply({ kind, name, position }: Damage): Promise<Buffer | undefined> {
    const { remove, write } = this.#target;
    for (const each of await this.listNames()) if (!this.#originals.has(each)) await remove(each);
    for (const [each, bytes] of this.#originals) await write(each, bytes);
    if (kind === 'remove') return void (await remove(name));
    const original = this.#originals.get(name) ?? pick([...this.#originals.values()], position);
    let bytes = Buffer.from(original);
    if (kind === 'truncate') {
      // A manifest is still intact without its last newline.
      bytes = bytes.subarray(0, position % (bytes.length - 1));
    } else if (kind !== 'add') {
      const matches = bytes.toString('latin1').matchAll(kind === 'digit' ? /\d/g : /./gs);
      bytes[pick([...matches], position)?.index ?? 0]! ^= 1;
    }
    await write(name, bytes);
    return bytes;
  }

  /** Overwrites, adds and deletes keys, and returns the new contents of the database. */
  async changeKeys(): Promise<string[]> {
    const { redis } = this.#target;
    const round = ++this.#round;
    equal(await redis.send('MSET', '{a}round', round, `{a}${round}`, 1, `key:${round}`, 2), 'OK');
    await redis.send('DEL', `{a}${round - 2}`, `key:${round - 3}`);
    await redis.send('RPUSH', 'list', round);
    return await this.readContents();
  }

  async readContents(): Promise<string[]> {
    const { redis } = this.#target;
    const keys = ((await redis.send('KEYS', '*')) as Buffer[]).map(String).sort();
    return await Array.fromAsync(keys, async (key) => {
      const command = key === 'list' ? ['LRANGE', key, 0, -1] : ['GET', key];
      return `${key} ${await redis.send(...command)}`;
    });
  }

  async backUp(keep?: number): Promise<BackupReport> {
    const { cluster, store } = this.#target;
    const writer = await store.lock();
    const progress = new Progress('backup', { isForTerminals: true });
    const retention = keep === undefined ? undefined : { keep };
    const series = new BackupSeries({ store, writer, progress, retention, wantsSnapshot: true });
    return await series.backUp(cluster).finally(() => writer.release());
  }

  /** Takes the steps of `kvorum restore --check`, with which each restore begins. */
  async check(choice: BackupChoice): Promise<Manifest> {
    const manifest = await selectBackup(this.#target.store, choice, () => undefined);
    await checkFiles(this.#target.store, manifest);
    return manifest;
  }

  async expectRestore({ contents, manifest }: Point): Promise<void> {
    const { cluster, redis, store } = this.#target;
    // A restore would skip the slots that still have the saved digest.
    equal(await redis.send('FLUSHDB'), 'OK');
    const keyspace = findSavedKeyspace(manifest, 'default');
    await restoreKeys(await planRestore({ store, manifest, cluster, keyspace, extent: 'all' }));
    deepEqual(await this.readContents(), contents);
  }

  async listNames(): Promise<string[]> {
    const names = await Array.fromAsync(this.#target.store.list(), ({ name }) => name);
    return names.filter(isBackupFile).sort();
  }

  /** Exactly the points that need the file are refused, however they are chosen. */
  async #checkPoints({ kind, name, position }: Damage): Promise<void> {
    const { store } = this.#target;
    const intact = this.points.filter(({ manifest }) => !listFiles(manifest).includes(name));
    for (const point of this.points) {
      const { manifest } = point;
      const { number } = manifest;
      const byNumber = { backup: String(number) };
      const byTime = [{ atMs: timeOf(manifest) + 1 }, ...(number === POINT_COUNT ? [{}] : [])];
      if (kind === 'remove' && name === manifestName(number) && number < POINT_COUNT) {
        // Retention removes an older point in the same way.
        await rejects(this.check(byNumber), /has no backup/);
        continue;
      }
      // An added manifest cannot be told from the damaged manifest of a later backup.
      const isInDoubt = number === POINT_COUNT && name === 'backup-0009.json';
      for (const choice of [byNumber, ...byTime]) {
        if (intact.includes(point) && (choice === byNumber || !isInDoubt)) {
          deepEqual(await this.check(choice), manifest);
        } else await rejects(this.check(choice), { code: 'CORRUPTION' });
      }
    }
    const { manifestNames } = await listBackupFiles(store);
    const manifests = this.points.map(({ manifest }) => manifest);
    deepEqual(
      await Array.fromAsync(readManifests(store, manifestNames, () => undefined)),
      manifests.filter(({ number }) => manifestName(number) !== name),
    );
    if (intact.length > 0) await this.expectRestore(pick(intact, position));
  }

  /** The next backup is exact, and its retention spares whatever someone may still need. */
  async #checkNextBackup({ name }: Damage, bytes: Buffer | undefined): Promise<void> {
    const contents = await this.changeKeys();
    const { number } = await this.backUp(2);
    ok(number > POINT_COUNT, `the number ${number} was used again`);
    await this.expectRestore({ manifest: await this.check({}), contents });
    if (bytes !== undefined && !/^(slots|merged|latest)-/.test(name)) {
      deepEqual(await this.#read(name), bytes);
    }
    const names = await this.listNames();
    const kept = this.points.filter(({ manifest }) =>
      names.includes(manifestName(manifest.number)),
    );
    // Beside the previous point, only a damaged manifest and its successor may stay.
    ok(kept.length >= 1 && kept.length <= (name.endsWith('.json') ? 3 : 1), names.join());
    for (const needed of new Set(kept.flatMap(({ manifest }) => listFiles(manifest)))) {
      if (needed !== name) deepEqual(await this.#read(needed), this.#originals.get(needed));
    }
  }

  async #read(name: string): Promise<Buffer> {
    const { store } = this.#target;
    return await store.read(name, 0, await store.sizeOf(name));
  }
}

function listFiles({ files, number }: Manifest): string[] {
  return [manifestName(number), ...files.map(({ name }) => name)];
}

function pick<Item>(items: readonly Item[], position: number): Item {
  return items[position % items.length] as Item;
}
