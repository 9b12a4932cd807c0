// The message by which nodes enforce size limits together (eviction/usage-exchange.ts), with the
// encoding of its fields. message-codec.ts encodes the kinds.

import { type ByteReader, type ByteWriter, badBytes } from '../base/bytes.ts';
import { SLOT_COUNT } from '../base/ids.ts';
import { EVICTION_POLICIES, SAMPLES_MAX } from './size-limit.ts';

/** The fields of a SizeLimit. The index of a field is stored and sent. */
export const LIMIT_FIELDS = ['bytes', 'policy', 'samples'] as const;

/** One field of the limit as CONFIG SET has left it: a last-writer-wins register. */
export interface LimitRegister {
  readonly field: (typeof LIMIT_FIELDS)[number];
  /**
   * The value of the limit field. An eviction policy is given by its index in EVICTION_POLICIES.
   */
  readonly value: number;
  /**
   * Cluster time of the change in milliseconds; always later than the time of the replaced value.
   */
  readonly timeMs: number;
}

/** The size of the keys that a limit covers, in the slots that one node leads. */
export interface Usage {
  /** Number of the keyspace that has the limit, or SHARED_SCOPE. */
  readonly scope: number;
  /** Number of slots that the node leads, which determines its fair share of the limit. */
  readonly slots: number;
  readonly bytes: number;
  /** The part of `bytes` in keys with an expiry. */
  readonly volatileBytes: number;
}

/** The scope of the limit that the Redis databases share. No keyspace has this number. */
export const SHARED_SCOPE = 255;

/** A node's access statistics for a key. */
export interface KeyAccesses {
  readonly idleMs: number;
  /** The logarithmic counter of Redis' LFU, from 0 to 255. */
  readonly frequency: number;
}

interface SharedUsageFields {
  readonly registers: readonly LimitRegister[];
  /** For each access to a key that the receiver holds, the u32 hash of the key. */
  readonly accesses: Buffer;
}

/**
 * Sends limit settings and key accesses for the receiver to merge, and requests its usage. Reply:
 * `usage`.
 */
export interface UsageRequest extends SharedUsageFields {
  readonly kind: 'exchange-usage';
  /** Hash of a key whose accesses the sender wants to know; 0 for none. */
  readonly probe: number;
}

export interface UsageReply extends SharedUsageFields {
  readonly kind: 'usage';
  readonly usages: readonly Usage[];
  /**
   * The access statistics of the probed key; undefined if no key was probed, or if no access to it
   * is recorded.
   */
  readonly probed: KeyAccesses | undefined;
}

export function writeUsageRequest(w: ByteWriter, request: UsageRequest): void {
  writeRegisters(w, request.registers);
  w.bytes(request.accesses);
  w.u32(request.probe);
}

export function readUsageRequest(r: ByteReader): UsageRequest {
  const registers = readRegisters(r);
  return { kind: 'exchange-usage', registers, accesses: readAccesses(r), probe: r.u32() };
}

export function writeUsageReply(w: ByteWriter, reply: UsageReply): void {
  writeRegisters(w, reply.registers);
  w.bytes(reply.accesses);
  w.varint(reply.usages.length);
  for (const { scope, slots, bytes, volatileBytes } of reply.usages) {
    w.u8(scope);
    for (const figure of [slots, bytes, volatileBytes]) w.varint(figure);
  }
  w.u8(reply.probed === undefined ? 0 : 1);
  if (reply.probed === undefined) return;
  w.varint(reply.probed.idleMs);
  w.u8(reply.probed.frequency);
}

export function readUsageReply(r: ByteReader): UsageReply {
  const [registers, accesses, usages] = [readRegisters(r), readAccesses(r), readMany(r, readUsage)];
  const probed = r.u8() === 0 ? undefined : { idleMs: r.varint(), frequency: r.u8() };
  return { kind: 'usage', registers, accesses, usages, probed };
}

export function writeRegisters(w: ByteWriter, registers: readonly LimitRegister[]): void {
  w.varint(registers.length);
  for (const { field, value, timeMs } of registers) {
    w.u8(LIMIT_FIELDS.indexOf(field));
    w.varint(value);
    w.varint(timeMs);
  }
}

/** Reads the registers of a size limit. Throws BAD_BYTES if a value is invalid. */
export function readRegisters(r: ByteReader): LimitRegister[] {
  return readMany(r, () => {
    const [field, value, timeMs] = [LIMIT_FIELDS[r.u8()], r.varint(), r.varint()];
    const isValid =
      field === 'policy'
        ? value < EVICTION_POLICIES.length
        : field === 'bytes' || (value >= 1 && value <= SAMPLES_MAX);
    if (field === undefined || !isValid) throw badBytes('a setting of the size limit is not valid');
    return { field, value, timeMs };
  });
}

function readMany<T>(r: ByteReader, readOne: (r: ByteReader) => T): T[] {
  const items: T[] = [];
  for (let left = r.varint(); left > 0; left--) items.push(readOne(r));
  return items;
}

function readAccesses(r: ByteReader): Buffer {
  const accesses = r.bytes();
  if (accesses.length % 4 !== 0) throw badBytes('the hash of an accessed key is truncated');
  return accesses;
}

function readUsage(r: ByteReader): Usage {
  const usage = { scope: r.u8(), slots: r.varint(), bytes: r.varint(), volatileBytes: r.varint() };
  if (usage.slots <= SLOT_COUNT && usage.volatileBytes <= usage.bytes) return usage;
  throw badBytes('the values in a usage report are inconsistent');
}
