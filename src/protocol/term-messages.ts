// The messages about the leaders of slots in linearizable keyspaces (leader/leaderships.ts), with
// the encoding of their fields. message-codec.ts encodes their kinds.

import type { ByteReader, ByteWriter } from '../base/bytes.ts';
import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../base/ids.ts';
import type { Digest } from '../storage/engine-key.ts';
import type { KeyAt, SlotAt } from './addressing.ts';
import type { MultiKeyCopy, OtherCopy } from './copies.ts';
import {
  readKeyspace,
  readMany,
  readOthers,
  readSlot,
  writeOthers,
  writeSlotAt,
} from './field-codec.ts';

export interface SlotTerm {
  readonly slot: Slot;
  readonly term: number;
}

export type TermRequest =
  /**
   * Requests a promise to reject writes from earlier terms. With `isNew`, no node has led the slot
   * in the given term yet; otherwise the sender is its leader. Reply: `terms`, once the promises
   * are durable.
   */
  | {
      readonly kind: 'ask-terms';
      readonly keyspace: KeyspaceNumber;
      readonly isNew: boolean;
      readonly terms: readonly SlotTerm[];
    }
  /**
   * Requests a promise for the sender's term, and the receiver's copy of a key. Reply: `object`.
   */
  | (KeyAt & { readonly kind: 'learn-key'; readonly term: number })
  /**
   * Atomically merges objects of one slot into the receiver's copies, unless the receiver has
   * promised a later term. Reply: `stored-many`, once all copies are durable.
   */
  | (TermCopies & { readonly kind: 'keep-together' })
  /** Reads the terms that the receiver has promised for some slots. Reply: `promises`. */
  | {
      readonly kind: 'read-terms';
      readonly keyspace: KeyspaceNumber;
      /** A bitmap of the requested slots: one bit per slot, 2,048 bytes. */
      readonly slots: Buffer;
    }
  /** Reads the receiver's monotonic clock (quorum/leader-clocks.ts). Reply: `clock`. */
  | { readonly kind: 'read-clock' };

/** Copies of keys of one slot, written by its leader under this term. */
export interface TermCopies extends SlotAt {
  readonly copies: readonly MultiKeyCopy[];
  readonly term: number;
}

export type TermReply =
  | KeptMany
  /** One result per slot, in request order. */
  | { readonly kind: 'terms'; readonly replies: readonly TermResponse[] }
  /** The promised terms. Slots without a promise are omitted. */
  | { readonly kind: 'promises'; readonly terms: readonly SlotTerm[] }
  | { readonly kind: 'clock'; readonly ms: number };

export interface KeptMany {
  readonly kind: 'kept-many';
  /** Indexes of the items that the node did not store, or on which it has no vote. */
  readonly refused: readonly number[];
  /**
   * The items whose stored copies contain writes that the sent object does not cover, as in
   * `stored-many`.
   */
  readonly others: readonly OtherCopy[];
}

export interface TermResponse {
  /** Whether the node promised the requested term. */
  readonly isPromised: boolean;
  /** The latest term that the node has promised. */
  readonly term: number;
  /** The digest of the node's copy of the slot. */
  readonly digest: Digest;
}

export function writeTermRequest(w: ByteWriter, request: TermRequest): void {
  switch (request.kind) {
    case 'ask-terms':
      w.u8(request.keyspace);
      w.u8(request.isNew ? 1 : 0);
      writeTerms(w, request.terms);
      return;
    case 'learn-key':
      writeSlotAt(w, request);
      w.varint(request.term);
      w.bytes(request.key);
      return;
    case 'keep-together':
      writeSlotAt(w, request);
      w.varint(request.term);
      w.varint(request.copies.length);
      for (const { key, object } of request.copies) {
        w.bytes(key);
        w.bytes(object);
      }
      return;
    case 'read-terms':
      w.u8(request.keyspace);
      w.raw(request.slots);
      return;
    case 'read-clock':
      return;
  }
}

export function readTermRequest(r: ByteReader, kind: TermRequest['kind']): TermRequest {
  if (kind === 'read-clock') return { kind };
  const keyspace = readKeyspace(r);
  if (kind === 'read-terms') return { kind, keyspace, slots: r.raw(SLOT_COUNT / 8) };
  if (kind === 'ask-terms') return { kind, keyspace, isNew: r.u8() === 1, terms: readTerms(r) };
  const [slot, term] = [readSlot(r), r.varint()];
  if (kind === 'learn-key') return { kind, keyspace, slot, term, key: r.bytes() };
  const copies = readMany(r, (each) => ({ key: each.bytes(), object: each.bytes() }));
  return { kind, keyspace, slot, term, copies };
}

export function writeTermReply(w: ByteWriter, reply: TermReply): void {
  if (reply.kind === 'clock') {
    w.varint(reply.ms);
    return;
  }
  if (reply.kind === 'promises') {
    writeTerms(w, reply.terms);
    return;
  }
  if (reply.kind === 'kept-many') {
    w.varint(reply.refused.length);
    for (const index of reply.refused) w.varint(index);
    writeOthers(w, reply.others);
    return;
  }
  w.varint(reply.replies.length);
  for (const { digest, isPromised, term } of reply.replies) {
    w.u8(isPromised ? 1 : 0);
    w.varint(term);
    w.u32(digest.high >>> 0);
    w.u32(digest.low >>> 0);
  }
}

export function readTermReply(r: ByteReader, kind: TermReply['kind']): TermReply {
  if (kind === 'clock') return { kind, ms: r.varint() };
  if (kind === 'promises') return { kind, terms: readTerms(r) };
  if (kind === 'kept-many') {
    return { kind, refused: readMany(r, (each) => each.varint()), others: readOthers(r) };
  }
  const replies = readMany(r, (each): TermResponse => {
    const [isPromised, term] = [each.u8() === 1, each.varint()];
    return { isPromised, term, digest: { high: each.u32() | 0, low: each.u32() | 0 } };
  });
  return { kind, replies };
}

function writeTerms(w: ByteWriter, terms: readonly SlotTerm[]): void {
  w.varint(terms.length);
  for (const { slot, term } of terms) {
    w.u16(slot);
    w.varint(term);
  }
}

function readTerms(r: ByteReader): SlotTerm[] {
  return readMany(r, (each) => ({ slot: readSlot(each), term: each.varint() }));
}
