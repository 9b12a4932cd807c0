// With `local-quorum`, a command must see the plain writes of its _home_, the data center of its
// client. A _home check_ reads the command's keys there, after the command has arrived and before
// its batch begins, so that no batch waits for a long link. The client's node usually does that on
// its own side of the link (routing/home-checks.ts), and otherwise the leader
// (leadership/far-checks.ts).
//
// The members respond as to any other check (check/check-responder.ts), so they leave expiry marks.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import { decodeObject, readContext } from '../../../dynamo/causality/object-format.ts';
import { isMerged } from '../../../dynamo/causality/stored-object.ts';
import { readVector, writeVector } from '../../../dynamo/causality/vector-format.ts';
import {
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex, SlotKey } from '../../../dynamo/protocol/addressing.ts';
import { ItemReader } from '../../../dynamo/protocol/messages/batch-items.ts';
import type { ForwardedCheck } from '../../../dynamo/protocol/messages/log-commands.ts';
import type { CheckRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { PeerResponse } from '../../../dynamo/protocol/peers.ts';
import { itemsAfter, writeItem } from '../log/items.ts';
import { nameOfKey } from '../write-set/batch-record.ts';

/**
 * A larger copy does not cross the link with a command. The leader nearly always has its writes,
 * which have left earlier, and so needs only their dots.
 */
const FORWARDED_BYTES_MAX = 256;

export interface FoundCopy {
  readonly context: VersionVector;
  readonly encoded: Buffer;
}

export interface CheckedKey extends SlotKey {
  /** The writes that the leader must have seen, in addition to those of the copies. */
  context: VersionVector;
  readonly copies: FoundCopy[];
}

type Sender = (request: CheckRequest) => Promise<PeerResponse>;

export class HomeCheck {
  /** The epoch of the topology in which the check began. */
  readonly epoch: number;
  /** A monotonic time before any member was asked. */
  readonly beganMs: number;
  /** The trusted members that have checked all keys, and the highest of their terms. */
  members: readonly MemberIndex[] = [];
  term = 0;
  readonly #keyspace: KeyspaceNumber;
  readonly #keys = new Map<string, CheckedKey>();
  #isClosed = false;

  constructor(keyspace: KeyspaceNumber, start: { epoch: number; beganMs: number }) {
    this.#keyspace = keyspace;
    this.epoch = start.epoch;
    this.beganMs = start.beganMs;
  }

  /** `sentMs` is the monotonic time at which the check was forwarded. Throws BAD_BYTES. */
  static decode(keyspace: KeyspaceNumber, forwarded: ForwardedCheck, sentMs: number): HomeCheck {
    const { ageMs, contexts, copies, epoch, members, term } = forwarded;
    const check = new HomeCheck(keyspace, { epoch, beganMs: sentMs - ageMs });
    check.members = members;
    check.term = term;
    for (const item = new ItemReader(keyspace, contexts); item.next();) {
      const context = readVector(new ByteReader(item.value.view()));
      check.addKey({ slot: item.key.slot, key: item.key.view() }, context);
    }
    check.#addCopies(copies);
    return check;
  }

  get size(): number {
    return this.#keys.size;
  }

  /** `name` is that of BatchRecord. */
  find(name: string): CheckedKey | undefined {
    return this.#keys.get(name);
  }

  /** Adds a key before any member is asked. Members report the writes beyond `context`. */
  addKey({ key, slot }: SlotKey, context = EMPTY_VECTOR): void {
    this.#keys.set(nameOfKey(key), { slot, key, context, copies: [] });
  }

  /**
   * Asks a member for the writes that are not known yet. The member counts only if it is trusted
   * and has checked all keys. `send` must not reject.
   */
  async ask(member: MemberIndex, request: Omit<CheckRequest, 'items'>, send: Sender) {
    let items: Buffer | undefined = this.#encodeKnown();
    const newer: Buffer[] = [];
    let term = 0;
    while (items !== undefined) {
      const part: CheckRequest = { ...request, items };
      const reply = await send(part);
      if (reply.kind !== 'log-checked' || !reply.isTrusted) return;
      // A member that has promised a later term checks nothing for a former leader.
      if (reply.count === 0 && items.length > 0) return;
      term = Math.max(term, reply.term);
      newer.push(reply.newer);
      items = itemsAfter(part, reply.count);
    }
    if (this.#isClosed) return;
    for (const copies of newer) this.#addCopies(copies);
    this.members = [...this.members, member];
    this.term = Math.max(this.term, term);
  }

  /** Ignores all later responses, because a batch may rely on the check from here on. */
  close(): void {
    this.#isClosed = true;
  }

  /** Returns the part of the check that concerns these keys. `ageMs` is its age on departure. */
  encode(keys: Iterable<SlotKey>, ageMs: number): ForwardedCheck {
    const contexts = new ByteWriter();
    const copies = new ByteWriter();
    for (const checked of new Set(Array.from(keys, ({ key }) => this.find(nameOfKey(key))))) {
      if (checked === undefined) continue;
      let { context } = checked;
      for (const { encoded } of checked.copies) {
        if (encoded.length > FORWARDED_BYTES_MAX) context = mergeVectors(context, dotsOf(encoded));
        else writeItem(copies, checked.slot, checked.key, encoded);
      }
      writeContext(contexts, checked, context);
    }
    const { epoch, members, term } = this;
    return { members, term, epoch, ageMs, contexts: contexts.view(), copies: copies.view() };
  }

  #encodeKnown(): Buffer {
    const w = new ByteWriter();
    for (const checked of this.#keys.values()) {
      const contexts = checked.copies.map(({ context }) => context);
      writeContext(w, checked, contexts.reduce(mergeVectors, checked.context));
    }
    return w.view();
  }

  #addCopies(items: Buffer): void {
    for (const item = new ItemReader(this.#keyspace, items); item.next();) {
      const encoded = item.value.view();
      const copies = this.find(nameOfKey(item.key.view()))?.copies;
      if (copies === undefined || copies.some((copy) => copy.encoded.equals(encoded))) continue;
      copies.push({ context: readContext(new ByteReader(encoded)), encoded });
    }
  }
}

const vectorWriter = new ByteWriter();

function writeContext(w: ByteWriter, { key, slot }: SlotKey, context: VersionVector): void {
  vectorWriter.clear();
  writeVector(vectorWriter, context);
  writeItem(w, slot, key, vectorWriter.view());
}

/**
 * Returns the writes that make up the values of a copy. Its context may have more, such as the
 * watermark of its member, which the leader's copy would never get.
 */
function dotsOf(encoded: Buffer): VersionVector {
  const object = decodeObject(encoded);
  if (isMerged(object)) return object.context;
  return object.siblings.reduce((dots, { dot }) => mergeVectors(dots, [dot]), EMPTY_VECTOR);
}
