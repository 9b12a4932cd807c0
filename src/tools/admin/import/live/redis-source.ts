// Reads a running Redis or Valkey server, or all primaries of a cluster. The source keeps serving:
// keys are listed with SCAN and read a page at a time.
//
// A key that moves from a primary that is scanned later to one that was scanned earlier escapes
// both scans. So a cluster whose slots moved is scanned again, for the keys that are still missing.

import {
  type CollectionType,
  isCollectionType,
  typeOfRedisName,
} from '../../../../base/data-types.ts';
import { badOption } from '../../../../base/errors.ts';
import type { Address } from '../../../../base/ids.ts';
import { sumOf } from '../../../../base/lists/sums.ts';
import { MODULE_VALUE } from '../../../../parts/rdb/rdb-types.ts';
import { failureOf, isWrongType } from '../../../client/failure.ts';
import type { TlsTrust } from '../../../client/open-socket.ts';
import { ReplyError, type RespValue } from '../../../client/reply-parser.ts';
import {
  CollectionReader,
  DumpBudget,
  UNREAD_MESSAGES_NOTE,
} from '../../entries/collection-reader.ts';
import { clampExpiry, LONG_VALUE, VALUE_BYTES_MAX } from '../../entries/entry.ts';
import type { SourceContent } from '../../entries/source-content.ts';
import { StagingBuilder } from '../../entries/staged-collections.ts';
import { describeUnlistedIndexes, UNLISTED_ALIASES_NOTE } from '../../indexes/index-notes.ts';
import {
  type Ask,
  describeIndexes,
  listIndexNames,
  toRefusal,
} from '../../indexes/server-indexes.ts';
import { readLayout } from './source-cluster.ts';
import { type Command, infoField, refusal, type Shard, SourceServers } from './source-servers.ts';
import type { SourceUrl } from './source-url.ts';

const SCAN_COUNT = 1_000;
/** Maximum total size of the values requested together, unless a single value is larger. */
const BATCH_BYTES = 16 * 1024 * 1024;
/** Larger collections are read in pages, because DUMP would block the source for too long. */
const DUMPED_BYTES_MAX = 64 * 1024 * 1024;

/** The reply to PTTL and PEXPIRETIME for a key that does not exist. */
const MISSING_KEY = -2;
const PAGED_NOTE =
  'Some collections were read in several steps. Their copies are exact only if no client changed ' +
  'them meanwhile.';

export interface NamedKey {
  readonly database: string;
  readonly key: Buffer;
}

interface LiveOptions {
  /** The only keys to read, from Redis 7 or later. */
  readonly keys?: readonly NamedKey[];
  readonly tls: TlsTrust | undefined;
  readonly timeoutMs: number;
}

/** Reads the source into `content`. Rejects with BAD_OPTION, UNREACHABLE, NO_ANSWER or IO_ERROR. */
export async function readLiveSource(
  url: SourceUrl,
  content: SourceContent,
  options: LiveOptions,
): Promise<void> {
  await using servers = new SourceServers({ ...options, login: url.login });
  content.name = url.address;
  content.database = url.database;
  const reader = new LiveReader(servers, content);
  await (options.keys ? reader.readKeys(url.address, options.keys) : reader.read(url.address));
}

class LiveReader {
  readonly #servers: SourceServers;
  readonly #content: SourceContent;
  /**
   * Whether to use PEXPIRETIME. PTTL is off by the delay of its reply, but not every server or user
   * has PEXPIRETIME.
   */
  #hasAbsoluteExpiry = false;
  readonly #dumpBudget = new DumpBudget(DUMPED_BYTES_MAX);

  constructor(servers: SourceServers, content: SourceContent) {
    this.#servers = servers;
    this.#content = content;
  }

  async read(seed: Address): Promise<void> {
    const info = await this.#servers.readInfo(seed);
    refuseOtherServers(seed, info);
    if (infoField(info, 'cluster_enabled') !== '1') return this.#readServers([seed], 'all');
    const before = await readLayout(this.#servers, seed);
    if (before.primaries.length === 0) {
      throw badOption(
        `${seed} knows no primary with slots`,
        'Specify a node of the working cluster.',
      );
    }
    await this.#readServers(before.primaries, 'all');
    const after = await readLayout(this.#servers, seed);
    if (!after.isCovered) this.#content.gap ??= 'some slots of its cluster have no owner';
    if (before.isMigrating || after.isMigrating || before.fingerprint !== after.fingerprint) {
      await this.#readServers(after.primaries, 'missing');
    }
  }

  async readKeys(address: Address, keys: readonly NamedKey[]): Promise<void> {
    this.#hasAbsoluteExpiry = true;
    for (const [database, named] of Map.groupBy(keys, (each) => each.database)) {
      const page = named.map(({ key }) => key);
      await this.#readPage({ address, database }, page);
    }
  }

  async #readServers(addresses: readonly Address[], which: 'all' | 'missing'): Promise<void> {
    for (const address of which === 'all' ? addresses : []) {
      this.#content.expected.keys += countKeys(
        await this.#servers.readInfo(address),
        this.#content.database,
      );
    }
    for (const address of addresses) {
      const info = await this.#servers.readInfo(address);
      this.#checkRole(address, info);
      this.#hasAbsoluteExpiry = Number.parseInt(infoField(info, 'redis_version') ?? '', 10) >= 7;
      if (which === 'all' && infoField(info, 'number_of_libraries') !== '0')
        await this.#readLibraries(address);
      const { database: chosen } = this.#content;
      const used = [...info.matchAll(/^db(\d+):/gm)].map(([, number = '']) => number);
      const databases = chosen === undefined ? used : [chosen];
      if (which === 'all') await this.#readIndexes(address, databases, info);
      for (const database of databases) {
        await this.#readShard({ address, database }, which);
      }
      // Checks the role again, because a replica that resynchronizes replaces its data during the
      // scan.
      const later = await this.#servers.readInfo(address);
      this.#checkRole(address, later);
      const isReplica = infoField(later, 'role') === 'slave';
      if (isReplica && infoField(later, 'master_replid') !== infoField(info, 'master_replid')) {
        throw badOption(
          `${address} changed its primary while it was being read`,
          'Repeat the command.',
        );
      }
    }
  }

  #checkRole(address: Address, info: string): void {
    if (infoField(info, 'loading') === '1' || infoField(info, 'async_loading') === '1') {
      throw badOption(
        `${address} is still loading its data`,
        'Repeat the command when loading has finished.',
      );
    }
    if (infoField(info, 'role') !== 'slave') return;
    const primary = `${infoField(info, 'master_host')}:${infoField(info, 'master_port')}`;
    if (infoField(info, 'master_link_status') !== 'up') {
      const what = `${address} is a replica that is not synchronized with its primary ${primary}`;
      const fix = 'Import from the primary. If that is lost, SAVE the replica and import the file.';
      throw badOption(`${what}, so keys may be missing`, fix);
    }
    this.#content.notes.add(`${address} is a replica of ${primary}, and may lag behind it.`);
  }

  /**
   * Asks every server, because a managed service may have search without listing a module. Redis
   * has indexes only in database 0, even while that is empty, but lists them in every database.
   * Valkey has separate indexes in each database.
   */
  async #readIndexes(address: Address, databases: readonly string[], info: string): Promise<void> {
    const { database: chosen, indexes, notes } = this.#content;
    const isValkey = infoField(info, 'valkey_version') !== undefined;
    let namesInZero = new Set<string>();
    for (const database of new Set(['0', ...databases])) {
      const ask: Ask = async (...words) => {
        const reply = await this.#servers.send({ address, database }, ...words);
        if (reply instanceof ReplyError) throw failureOf(reply).error;
        return reply;
      };
      const names = await listIndexNames(ask).catch(toRefusal);
      if (names instanceof Error) {
        notes.add(describeUnlistedIndexes('The source', names.message));
        return;
      }
      const own = names.filter((name) => !namesInZero.has(name));
      if (database === '0' && !isValkey) namesInZero = new Set(names);
      if (database !== (chosen ?? database)) continue;
      const described = await describeIndexes(ask, own);
      for (const index of described.indexes) indexes.put(database, index);
      if (described.mayLackAliases) notes.add(UNLISTED_ALIASES_NOTE);
    }
  }

  async #readLibraries(address: Address): Promise<void> {
    const shard = { address, database: '0' };
    const reply = await this.#servers.send(shard, 'FUNCTION', 'LIST', 'WITHCODE');
    if (reply instanceof ReplyError && !/unknown command/i.test(reply.text)) {
      this.#content.omissions.add(
        'server that refuses FUNCTION LIST, and may have functions',
        address,
      );
    }
    for (const fields of Array.isArray(reply) ? (reply as RespValue[][]) : []) {
      const at = fields.findLastIndex((field) => String(field) === 'library_code');
      this.#content.addLibrary(fields[at + 1] as Buffer);
    }
  }

  async #readShard(shard: Shard, which: 'all' | 'missing'): Promise<void> {
    const scan = (cursor: string) => {
      const page = this.#servers.require(shard, 'SCAN', cursor, 'COUNT', SCAN_COUNT);
      // Prevent an unhandled rejection: the error surfaces when the page is awaited.
      page.catch(() => undefined);
      return page as Promise<readonly [cursor: Buffer, keys: readonly Buffer[]]>;
    };
    const isWanted = (key: Buffer) => {
      return which === 'all' || this.#content.keys.peek(shard.database, key) === undefined;
    };
    for (let page: ReturnType<typeof scan> | undefined = scan('0'); page !== undefined;) {
      const [cursor, keys]: Awaited<ReturnType<typeof scan>> = await page;
      page = String(cursor) === '0' ? undefined : scan(String(cursor));
      await this.#readPage(shard, keys.filter(isWanted));
    }
  }

  /**
   * Reads a page of keys. Requests their lengths first, to bound the size of the values in flight.
   */
  async #readPage(shard: Shard, keys: readonly Buffer[]): Promise<void> {
    const lengths = await Promise.all(keys.map((key) => this.#send(shard, 'STRLEN', key)));
    let batch: (() => Promise<void>)[] = [];
    let bytes = 0;
    const others: [Buffer, ReplyError][] = [];
    for (const [index, key] of keys.entries()) {
      const length = lengths[index];
      if (length instanceof ReplyError) others.push([key, length]);
      else if (Number(length) > VALUE_BYTES_MAX) this.#addUnsupportedKey(shard, key, LONG_VALUE);
      else {
        batch.push(() => this.#readString(shard, key));
        bytes += Number(length);
      }
      if (bytes < BATCH_BYTES && index < keys.length - 1) continue;
      await Promise.all(batch.map((read) => read()));
      batch = [];
      bytes = 0;
    }
    await Promise.all(others.map(([key, error]) => this.#readOtherType(shard, key, error)));
  }

  /** Reads a key's expiry and value in one transaction, so that no write can come between them. */
  async #readString(shard: Shard, key: Buffer): Promise<void> {
    const isAbsolute = this.#hasAbsoluteExpiry;
    const commands = [
      ['MULTI'],
      [isAbsolute ? 'PEXPIRETIME' : 'PTTL', key],
      ['GET', key],
      ['EXEC'],
    ];
    const reply = await this.#servers.sendForKey(shard, commands);
    if (reply instanceof ReplyError && isAbsolute && /pexpiretime/i.test(reply.text)) {
      this.#hasAbsoluteExpiry = false;
      return this.#readString(shard, key);
    }
    if (reply instanceof ReplyError) throw refusal(shard.address, reply);
    const [time, value] = reply as readonly RespValue[];
    if (value instanceof ReplyError) return this.#readOtherType(shard, key, value);
    // The key was deleted, or has expired, since it was listed.
    if (!Buffer.isBuffer(value)) return;
    if (value.length > VALUE_BYTES_MAX) return this.#addUnsupportedKey(shard, key, LONG_VALUE);
    const expiresAt = this.#toExpiry(Number(time), isAbsolute);
    this.#content.add({ keyspace: shard.database, key, values: [{ value, expiresAt }] });
  }

  /** Reads a key for which a command on strings has failed. */
  async #readOtherType(shard: Shard, key: Buffer, error: ReplyError): Promise<void> {
    // This NOPERM is about the key. A NOPERM about the command would fail for every key.
    if (error.word === 'NOPERM' && /access/.test(error.text)) {
      this.#content.gap ??= 'its user may not read all keys';
      return this.#addUnsupportedKey(shard, key, 'key that the user of the source may not read');
    }
    const name = error.word === 'WRONGTYPE' ? await this.#send(shard, 'TYPE', key) : error;
    const type = typeOfRedisName(name);
    if (type instanceof ReplyError) throw refusal(shard.address, type);
    if (type === 'string') return this.#readString(shard, key);
    if (isCollectionType(type)) return this.#readCollection(shard, key, type);
    if (type !== 'none')
      this.#addUnsupportedKey(shard, key, type === 'array' ? type : MODULE_VALUE);
  }

  async #readCollection(shard: Shard, key: Buffer, type: CollectionType): Promise<void> {
    const send = async (...words: Command) => {
      const reply = await this.#servers.sendForKey(shard, [words]);
      if (!(reply instanceof ReplyError)) return reply;
      throw reply.word === 'WRONGTYPE' ? badOption(reply.text, '') : refusal(shard.address, reply);
    };
    const builder = new StagingBuilder(this.#content.keys, type);
    const reader = new CollectionReader({ send, key, type, budget: this.#dumpBudget });
    const misfit = await reader
      .read((parts) => builder.addAll(parts))
      .catch((error: unknown) => {
        if (isWrongType(error)) return error;
        throw error;
      });
    // Another client has replaced the collection with a value of another type.
    if (misfit instanceof Error) return this.#readString(shard, key);
    if (typeof misfit === 'string') return this.#addUnsupportedKey(shard, key, misfit);
    if (reader.isPaged) this.#content.notes.add(PAGED_NOTE);
    if (reader.hasUnreadMessages) this.#content.notes.add(UNREAD_MESSAGES_NOTE);
    const time = this.#hasAbsoluteExpiry && (await this.#send(shard, 'PEXPIRETIME', key));
    const isAbsolute = typeof time === 'number' || typeof time === 'bigint';
    const ms = Number(isAbsolute ? time : await send('PTTL', key));
    const value = ms === MISSING_KEY ? undefined : builder.finish();
    const expiresAt = this.#toExpiry(ms, isAbsolute);
    if (value !== undefined)
      this.#content.add({ keyspace: shard.database, key, expiresAt, ...value });
  }

  #send(shard: Shard, name: string, key: Buffer): Promise<RespValue> {
    return this.#servers.sendForKey(shard, [[name, key]]);
  }

  #addUnsupportedKey({ database }: Shard, key: Buffer, misfit: string): void {
    this.#content.add({ keyspace: database, key, misfit, expiresAt: 0 });
  }

  /** Converts the reply to PEXPIRETIME or PTTL. */
  #toExpiry(ms: number, isAbsolute: boolean): number {
    this.#content.hasRelativeExpiries ||= !isAbsolute;
    return ms < 0 ? 0 : clampExpiry(isAbsolute ? ms : Date.now() + ms);
  }
}

/** Returns the number of keys that INFO shows in one database, or in all. */
function countKeys(info: string, database: string | undefined): number {
  const rows = [...info.matchAll(/^db(\d+):keys=(\d+)/gm)];
  const counted = rows.filter(([, number]) => database === undefined || number === database);
  return sumOf(counted, ([, , keys]) => Number(keys));
}

export function refuseOtherServers(address: Address, info: string): void {
  if (infoField(info, 'kvorum_version') !== undefined) {
    const fix = `Use kvorum export --url ${address} | kvorum import`;
    throw badOption(`${address} is a Kvorum node`, fix);
  }
  if (infoField(info, '(?:redis|server)_mode') === 'sentinel') {
    const fix = `Name the primary: kvorum import redis://NAME --sentinel redis://${address}`;
    throw badOption(`${address} is a sentinel, which has no keys`, fix);
  }
}
