// Applies the replication stream of one shard to the copy.
//
// A transaction of the cluster stays within one keyspace. So flushes, swaps, moves between
// databases and changes of functions and indexes wait for the commands before them, and then run in
// steps of their own.

import { hasCode } from '../../../../base/errors.ts';
import { changeLibraries } from '../files/aof-replay.ts';
import type { LoggedCommand } from '../files/logged-command.ts';
import { changeIndexes, changesOnlyIndex } from '../files/logged-indexes.ts';
import { adaptToVersion } from '../files/source-version.ts';
import type { SlotRange } from '../live/source-cluster.ts';
import { SPLIT_NOTE } from './batch-writer.ts';
import { CommandStream, type SourceCommand, type SourceTransaction } from './command-stream.ts';
import { type Copy, copyIndexes, copyLibraries } from './copy.ts';
import { SnapshotNeeded } from './interruptions.ts';
import { hasKeys } from './keyspace-claims.ts';
import type { ReplicaLink } from './replica-link.ts';
import { describeCommand, translateCommand, type Words } from './translate-command.ts';

const SEPARATE_COMMANDS = new Set(['flushdb', 'flushall', 'swapdb', 'move', 'function']);
const DELETIONS = new Set(['del', 'unlink', 'hdel']);
/** The other shards get their turn after this many bytes. */
const TURN_BYTES = 512 * 1024;

export interface Shard {
  readonly link: ReplicaLink;
  readonly slots: readonly SlotRange[];
  readonly redisVersion: string | undefined;
}

export class StreamApplier {
  readonly shard: Shard;
  /** The number of commands for the followed databases. */
  commands = 0;
  /** The number of commands other than the deletions with which the source expires its data. */
  clientWrites = 0;
  readonly #copy: Copy;
  readonly #onNote: (text: string) => void;
  readonly #stream = new CommandStream();
  /** The translated commands of the current transaction, by keyspace. */
  readonly #translated = new Map<string, Words[]>();
  #appliedBytes = 0;
  /** The key of the previous command, if that command has expired fields. */
  #expiringHash: Buffer | undefined;

  constructor(shard: Shard, copy: Copy, onNote: (text: string) => void) {
    this.shard = shard;
    this.#copy = copy;
    this.#onNote = onNote;
  }

  /** The replication offset up to which the cluster has committed the stream. */
  get appliedOffset(): number {
    return this.shard.link.snapshotOffset + this.#appliedBytes;
  }

  /** Applies a part of the spooled stream. Returns whether more may be waiting. */
  async applyNext(): Promise<boolean> {
    const { writer } = this.#copy;
    let takenBytes = 0;
    while (takenBytes < TURN_BYTES) {
      const bytes = this.shard.link.stream.take();
      if (bytes === undefined) break;
      takenBytes += bytes.length;
      for (const transaction of this.#stream.push(bytes)) {
        await this.#apply(transaction);
        if (writer.isFull) await writer.flush();
      }
    }
    await writer.flush();
    this.#appliedBytes = this.#stream.completeBytes;
    return takenBytes >= TURN_BYTES;
  }

  /**
   * Queues the rest of the spooled stream if it has only deletions, which do not depend on what has
   * expired. Returns false otherwise. The applier cannot be used afterwards.
   */
  applyOnlyDeletions(): boolean {
    const { claims, writer } = this.#copy;
    const { stream } = this.shard.link;
    for (let bytes = stream.take(); bytes !== undefined; bytes = stream.take()) {
      for (const each of this.#stream.push(bytes).flatMap(({ commands }) => commands)) {
        const keyspace = claims.keyspaceOf(each.database);
        if (keyspace === undefined && !runsSeparately(each)) continue;
        if (keyspace === undefined || !DELETIONS.has(each.command.name)) return false;
        writer.add(keyspace, [each.command.words]);
      }
    }
    return true;
  }

  async #apply({ commands, isPartial }: SourceTransaction): Promise<void> {
    const { claims, schedule, target, writer } = this.#copy;
    if (isPartial) this.#onNote(SPLIT_NOTE);
    for (const each of commands) {
      const { command, database } = each;
      if (runsSeparately(each)) {
        this.#queueTranslated();
        await writer.flush();
        if (await this.#applySeparately(each)) this.#count({ isExpiry: false });
        continue;
      }
      const keyspace = claims.keyspaceOf(database);
      if (keyspace === undefined) continue;
      if (!target.has(keyspace)) await this.#claim(keyspace);
      const translated = this.#translated.getOrInsert(keyspace, []);
      const adapted = adaptToVersion(command, this.shard.redisVersion);
      for (const words of translateCommand(adapted, { keyspace, schedule })) translated.push(words);
      this.#count({ isExpiry: this.#unscheduleDeleted(keyspace, command) });
    }
    this.#queueTranslated();
  }

  #queueTranslated(): void {
    for (const [keyspace, commands] of this.#translated) this.#copy.writer.add(keyspace, commands);
    this.#translated.clear();
  }

  #count({ isExpiry }: { readonly isExpiry: boolean }): void {
    this.commands += 1;
    if (!isExpiry) this.clientWrites += 1;
  }

  /** Removes what a command deletes from the schedule. Returns whether it may be an expiry. */
  #unscheduleDeleted(keyspace: string, command: LoggedCommand): boolean {
    const { schedule } = this.#copy;
    const { name, words } = command;
    const expiringHash = this.#expiringHash;
    this.#expiringHash = undefined;
    if (name === 'hdel') {
      const remove = (field: Buffer) => schedule.remove({ keyspace, key: command.key, field });
      const isExpiry = words.slice(2).map(remove).every(Boolean);
      if (isExpiry) this.#expiringHash = command.key;
      return isExpiry;
    }
    if (!DELETIONS.has(name)) return false;
    // Valkey deletes a hash with a command of its own after the last field has expired.
    const remove = (key: Buffer) =>
      schedule.removeKey({ keyspace, key }) || expiringHash?.equals(key);
    return words.slice(1).map(remove).every(Boolean);
  }

  /** Claims the keyspace of a database that was empty in the snapshot. */
  async #claim(keyspace: string): Promise<void> {
    const { claims, target } = this.#copy;
    if (target.has(keyspace)) return;
    await claims.claim([keyspace]);
    if (await hasKeys(target, keyspace)) {
      throw new SnapshotNeeded(`the source has begun to use keyspace ${keyspace}, which has keys`);
    }
  }

  /** Returns false if the command concerns no followed database. */
  async #applySeparately(each: SourceCommand): Promise<boolean> {
    const { claims, content, target, writer } = this.#copy;
    const { command, database } = each;
    if (command.name === 'swapdb') return await this.#swap(command);
    if (command.name === 'move' || command.name === 'copy') return await this.#transfer(each);
    if (command.name === 'function') {
      changeLibraries(content, command);
      await copyLibraries(this.#copy);
      return true;
    }
    const before = content.indexes.list();
    changeIndexes(content.indexes, each);
    await copyIndexes(this.#copy, { before, onNote: this.#onNote });
    if (changesOnlyIndex(command)) return claims.keyspaceOf(database) !== undefined;
    const flushed = target.keyspaces.filter((keyspace) => {
      return command.name === 'flushall' || keyspace === claims.keyspaceOf(database);
    });
    for (const keyspace of flushed) await writer.deleteKeys(keyspace, this.shard.slots);
    return flushed.length > 0;
  }

  async #swap(command: LoggedCommand): Promise<boolean> {
    const { claims, schedule, target } = this.#copy;
    const first = claims.keyspaceOf(command.database(1));
    const second = claims.keyspaceOf(command.database(2));
    if (first === second) return false;
    if (first === undefined || second === undefined) throw needsOtherDatabase(command);
    await this.#claim(first);
    await this.#claim(second);
    await target.swap(first, second);
    schedule.swap(first, second);
    return true;
  }

  /** Applies MOVE, or COPY into another database. */
  async #transfer(each: SourceCommand): Promise<boolean> {
    const { claims, schedule, target, writer } = this.#copy;
    const { command, database } = each;
    const { key } = command;
    const from = claims.keyspaceOf(database);
    const to = claims.keyspaceOf(destinationOf(each));
    if (from === undefined && to === undefined) return false;
    if (from === undefined) throw needsOtherDatabase(command);
    if (to !== undefined) {
      await this.#claim(to);
      const storedMs = Math.max(0, Number(await target.read(from, ['PEXPIRETIME', key])));
      const dump = await target.read(from, ['DUMP', key]).catch((error: unknown) => {
        if (!hasCode(error, 'VALUE_TOO_LARGE')) throw error;
      });
      if (!Buffer.isBuffer(dump)) {
        throw new SnapshotNeeded(`the key of ${describeCommand(command.words)} cannot be dumped`);
      }
      const newKey = command.name === 'move' ? key : command.bytes(2);
      schedule.copyKey({ keyspace: from, key }, { keyspace: to, key: newKey });
      writer.add(to, [['RESTORE', newKey, storedMs, dump, 'ABSTTL', 'REPLACE']]);
    }
    if (command.name === 'move') {
      schedule.removeKey({ keyspace: from, key });
      writer.add(from, [['UNLINK', key]]);
    }
    return true;
  }
}

function runsSeparately(each: SourceCommand): boolean {
  const { command, database } = each;
  if (SEPARATE_COMMANDS.has(command.name) || changesOnlyIndex(command)) return true;
  return destinationOf(each) !== database;
}

/** Returns the database into which a command writes. */
function destinationOf({ command, database }: SourceCommand): string {
  if (command.name === 'move') return command.database(2);
  const option = command.name === 'copy' ? command.keywords(3).lastIndexOf('db') : -1;
  return option < 0 ? database : command.database(3 + option + 1);
}

function needsOtherDatabase({ name }: LoggedCommand): SnapshotNeeded {
  return new SnapshotNeeded(
    `${name.toUpperCase()} brings keys from a database that is not followed`,
  );
}
