// Reads an RDB file, the snapshot format of Redis and Valkey. Of a key whose type Kvorum does not
// have, only the name and the expiry are read.
//
//   "REDIS" and 4 digits, or "VALKEY" and 3 │ { opcode or type │ fields }* │ 255 │ CRC-64
//
// A version number alone is no reason to refuse a file: a new version adds types and opcodes, and
// most files use none of them. The checksum shows that a file was read correctly.

import { badBytes } from '../../../../base/bytes.ts';
import { KvorumError } from '../../../../base/errors.ts';
import { finish } from '../../../../parts/datatypes/steps.ts';
import type { ByteInput, Reading } from '../../../../parts/rdb/byte-input.ts';
import {
  KEY_METADATA,
  readModuleFields,
  readModuleType,
  skipKeyMetadata,
  skipModuleFields,
} from '../../../../parts/rdb/module-data.ts';
import { readLength, readString, skipString } from '../../../../parts/rdb/rdb-string.ts';
import {
  findOtherType,
  type OtherType,
  STRING_TYPE,
  VALKEY_VERSION_MIN,
} from '../../../../parts/rdb/rdb-types.ts';
import { ValueInput } from '../../../../parts/rdb/value-input.ts';
import {
  ARGUMENT_BYTES_MAX,
  clampExpiry,
  KEY_BYTES_MAX,
  LONG_VALUE,
  OBSTACLES,
  VALUE_BYTES_MAX,
} from '../../entries/entry.ts';
import { LIBRARY_BYTES_MAX, type SourceContent } from '../../entries/source-content.ts';
import { type Misfit, type StagedValue, StagingBuilder } from '../../entries/staged-collections.ts';
import { UNREAD_INDEXES_NOTE } from '../../indexes/index-notes.ts';
import { parseSnapshotIndexes } from '../../indexes/snapshot-indexes.ts';

/** The RDB versions of Redis 8.10 and Valkey 9.1, up to which all types and opcodes are known. */
const KNOWN_VERSION_MAX = { redis: 15, valkey: 80 };
/** The first RDB version that ends with a checksum. */
const CHECKSUM_SINCE = 5;
const CHECKSUM_BYTES = 8;
const AUX_NAME_BYTES_MAX = 64;
const TEMPLATES_MAX = 1_000_000;
/** The names under which Redis and Valkey save the definitions of search indexes. */
const SEARCH_MODULES = { redis: 'ft_index0', valkey: 'Vk-Search' };
/** This only protects the memory of the import; a cluster accepts 256 KiB of definitions. */
const INDEXES_BYTES_MAX = 16 * 1024 * 1024;

const OPCODE = {
  hashTemplate: 242,
  /** This opcode means key metadata in Redis, and a slot import in Valkey. */
  forked: KEY_METADATA,
  slotInfo: 244,
  library: 245,
  moduleAux: 247,
  idleTime: 248,
  frequency: 249,
  aux: 250,
  sizes: 251,
  expiryMs: 252,
  expirySeconds: 253,
  database: 254,
  end: 255,
} as const;

export interface RdbInfo {
  /** Whether the file is marked as the base of an append-only directory. */
  readonly isAofBase: boolean;
  readonly redisVersion: string | undefined;
}

/** Reads up to the last byte of the checksum. Throws BAD_BYTES or NEWER_FORMAT. */
export function* readRdb(input: ByteInput, content: SourceContent): Reading<RdbInfo> {
  return yield* new RdbReader(input, content, yield* readVersion(input)).read();
}

function* readVersion(input: ByteInput): Reading<number> {
  const head = (yield* input.take(9)).toString('latin1');
  const [, redis, valkey] = /^(?:REDIS(\d{4})|VALKEY(\d{3}))$/.exec(head) ?? [];
  const version = Number(redis ?? valkey);
  if (version >= 1 && version >= VALKEY_VERSION_MIN === (valkey !== undefined)) return version;
  throw badBytes(`${JSON.stringify(head)} is not the header of an RDB file`);
}

class RdbReader {
  readonly #input: ByteInput;
  readonly #content: SourceContent;
  readonly #version: number;
  readonly #isValkey: boolean;
  readonly #templates = new Map<number, readonly Buffer[]>();
  #keyspace = '0';
  #isAofBase = false;
  #redisVersion: string | undefined;
  /** The expiry and metadata flag for the next key. */
  #expiresAt = 0;
  #hasMetadata = false;

  constructor(input: ByteInput, content: SourceContent, version: number) {
    this.#input = input;
    this.#content = content;
    this.#version = version;
    this.#isValkey = version >= VALKEY_VERSION_MIN;
  }

  *read(): Reading<RdbInfo> {
    while (true) {
      const type = yield* this.#input.u8();
      if (type === OPCODE.end) break;
      yield* type >= OPCODE.hashTemplate ? this.#readOpcode(type) : this.#readKey(type);
    }
    if (this.#version >= CHECKSUM_SINCE) yield* verifyChecksum(this.#input);
    return { isAofBase: this.#isAofBase, redisVersion: this.#redisVersion };
  }

  *#readKey(type: number): Reading<void> {
    const input = this.#input;
    const version = this.#version;
    if (type !== STRING_TYPE && findOtherType({ type, version }) === undefined) {
      throw this.#unknown(`value type ${type}`);
    }
    const keyspace = this.#keyspace;
    const expiresAt = this.#expiresAt;
    const key = (yield* readString(input, VALUE_BYTES_MAX)) ?? placeholderKey(input.position);
    const other = findOtherType({ type, version, moduleType: yield* readModuleType(input, type) });
    const value = yield* other === undefined ? this.#readString() : this.#readOther(other);
    if (Buffer.isBuffer(value))
      this.#content.add({ keyspace, key, values: [{ value, expiresAt }] });
    else if (value !== undefined) this.#content.add({ keyspace, key, expiresAt, ...value });
    if (this.#hasMetadata) this.#content.omissions.add("a module's metadata of a key", key);
    this.#expiresAt = 0;
    this.#hasMetadata = false;
  }

  *#readString(): Reading<Buffer | Misfit> {
    return (yield* readString(this.#input, VALUE_BYTES_MAX)) ?? { misfit: LONG_VALUE };
  }

  /** Returns undefined for an empty collection, which old servers could save. */
  *#readOther(other: OtherType): Reading<StagedValue | Misfit | undefined> {
    if ('unsupported' in other) {
      yield* other.skip(this.#input);
      return { misfit: other.unsupported };
    }
    const builder = new StagingBuilder(this.#content.keys, other.type);
    const input = new ValueInput(this.#input, {
      bytesMax: ARGUMENT_BYTES_MAX,
      templates: this.#templates,
      onPart: (part) => builder.add(part),
    });
    yield* other.read(input);
    const obstacle = finish(input.finish());
    return obstacle === undefined ? builder.finish() : { misfit: OBSTACLES[obstacle] };
  }

  *#readOpcode(opcode: number): Reading<void> {
    const input = this.#input;
    switch (opcode) {
      case OPCODE.database:
        this.#keyspace = String(yield* readLength(input));
        return;
      case OPCODE.expiryMs:
        this.#expiresAt = clampExpiry(Number((yield* input.take(8)).readBigInt64LE()));
        return;
      case OPCODE.expirySeconds:
        this.#expiresAt = clampExpiry(1_000 * (yield* input.take(4)).readInt32LE());
        return;
      case OPCODE.library:
        return this.#content.addLibrary(yield* readString(input, LIBRARY_BYTES_MAX));
      case OPCODE.aux:
        return yield* this.#readAuxField();
      case OPCODE.moduleAux:
        return yield* this.#readModuleAux();
      case OPCODE.hashTemplate:
        return yield* this.#readTemplate();
      case OPCODE.forked:
        if (this.#isValkey) return yield* this.#skipSlotImport();
        this.#hasMetadata = true;
        return yield* skipKeyMetadata(input);
      case OPCODE.slotInfo:
        this.#noteClusterNode();
        return yield* skipLengths(input, 3);
      case OPCODE.sizes:
        return yield* skipLengths(input, 2);
      case OPCODE.idleTime:
        return yield* skipLengths(input, 1);
      case OPCODE.frequency:
        return yield* input.skip(1);
      default:
        throw this.#unknown(`opcode ${opcode}`);
    }
  }

  *#readAuxField(): Reading<void> {
    const name = String(yield* readString(this.#input, AUX_NAME_BYTES_MAX));
    const value = String(yield* readString(this.#input, AUX_NAME_BYTES_MAX));
    if (name === 'redis-ver') this.#redisVersion = value;
    if (name === 'aof-base') this.#isAofBase = value === '1';
    if (name === 'slot-info') this.#noteClusterNode();
  }

  /**
   * Reads module data that belongs to no key. A loaded but unused module writes only counters,
   * which are not reported as omitted.
   */
  *#readModuleAux(): Reading<void> {
    const { name, version } = yield* readModuleId(this.#input);
    yield* skipLengths(this.#input, 2);
    if (name === SEARCH_MODULES.redis) return yield* this.#readIndexes(version);
    if (!(yield* skipModuleFields(this.#input))) return;
    if (name === SEARCH_MODULES.valkey) this.#content.notes.add(UNREAD_INDEXES_NOTE);
    else this.#content.omissions.add('data of a module', name);
  }

  /** Redis has indexes only in database 0. */
  *#readIndexes(version: number): Reading<void> {
    const fields = yield* readModuleFields(this.#input, INDEXES_BYTES_MAX);
    if (fields?.every((field) => typeof field === 'number')) return;
    const indexes = fields && parseSnapshotIndexes(fields, version);
    if (indexes === undefined) this.#content.notes.add(UNREAD_INDEXES_NOTE);
    for (const index of indexes ?? []) this.#content.indexes.put('0', index);
  }

  /** Reads a hash template: id │ number of fields │ field names */
  *#readTemplate(): Reading<void> {
    if (this.#isValkey) throw this.#unknown(`opcode ${OPCODE.hashTemplate}`);
    if (this.#templates.size === TEMPLATES_MAX) throw badBytes('it has too many hash templates');
    const id = yield* readLength(this.#input);
    const fields: Buffer[] = [];
    for (let left = yield* readLength(this.#input); left > 0; left--) {
      const field = yield* readString(this.#input, VALUE_BYTES_MAX);
      if (field === undefined) throw badBytes('a hash template has a field that is too long');
      fields.push(Buffer.from(field));
    }
    this.#templates.set(id, fields);
  }

  /** Skips a slot import: migration name │ number of ranges │ { first slot │ last slot }* */
  *#skipSlotImport(): Reading<void> {
    yield* skipString(this.#input);
    yield* skipLengths(this.#input, 2 * (yield* readLength(this.#input)));
    this.#noteClusterNode();
    this.#content.notes.add(
      'The node was receiving slots when it saved this file. The node that was sending them ' +
        'has their current keys: import its file afterwards, with --overwrite.',
    );
  }

  #noteClusterNode(): void {
    this.#content.gap ??= 'it comes from one node of a cluster';
  }

  #unknown(what: string): KvorumError {
    if (this.#version <= KNOWN_VERSION_MAX[this.#isValkey ? 'valkey' : 'redis']) {
      return badBytes(`unknown ${what}`);
    }
    const message = `RDB version ${this.#version} has the ${what}, which this release cannot skip`;
    const fix = 'Import from the running server: kvorum import redis://HOST:PORT.';
    return new KvorumError('NEWER_FORMAT', message, fix);
  }
}

/**
 * Returns a placeholder for a key that is too long to be read. The placeholder is unique and too
 * long to import.
 */
function placeholderKey(position: number): Buffer {
  return Buffer.from(`(key before byte ${position})`.padEnd(KEY_BYTES_MAX + 1));
}

/** Reads a module's type id, a 64-bit length made of nine base64url digits and a 10-bit version. */
function* readModuleId(input: ByteInput): Reading<{ name: string; version: number }> {
  if ((yield* input.u8()) !== 0x81) throw badBytes('a module has an invalid id');
  const id = yield* input.take(8);
  return { name: id.toString('base64url').slice(0, 9), version: id.readUInt16BE(6) % 2 ** 10 };
}

function* skipLengths(input: ByteInput, count: number): Reading<void> {
  for (let i = 0; i < count; i++) yield* readLength(input);
}

function* verifyChecksum(input: ByteInput): Reading<void> {
  while (input.left < CHECKSUM_BYTES) yield;
  const isRight = input.isChecksumValid();
  const checksum = yield* input.take(CHECKSUM_BYTES);
  // A server that is configured not to compute checksums writes zeros.
  if (!isRight && checksum.some((byte) => byte !== 0)) throw badBytes('the checksum is wrong');
}
