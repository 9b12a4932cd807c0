// The cursors of SCAN for positions within a slot. Such a position is a key, which does not fit
// into a number. So the node issues a new number, and saves the position in its own memory and on
// the primaries of the slot. Any node can continue the scan while one of these nodes has it.
//
//   1 │ slot, 14 bits │ issuing member, 10 bits │ serial number, 28 bits
//
// That is 53 bits, because some clients keep a cursor in a double. If no node has the position, the
// scan begins the slot again: it repeats keys, as SCAN may, but misses none.

import { type KeyspaceNumber, SLOT_COUNT, type Slot } from '../../base/ids.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { callPeer } from '../../protocol/cluster-view.ts';
import type { CursorReply, CursorRequest } from '../../protocol/listing-messages.ts';
import type { KeyPosition } from '../../protocol/request.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { startOfSlot } from './key-positions.ts';

const SERIALS = 2 ** 28;
const ISSUERS = 2 ** 10;
const CURSORS_PER_SLOT = ISSUERS * SERIALS;
const FIRST_CURSOR = SLOT_COUNT * CURSORS_PER_SLOT;
/** SERIALS divided by the golden ratio, so that the runs of a node begin far from each other. */
const SERIALS_PER_INCARNATION = 165_902_235;

/** Room for about 20,000 scans in progress, and for 5,000 cursors that clients may send again. */
const UNUSED_BYTES_MAX = 4 * 1024 * 1024;
const USED_BYTES_MAX = 1024 * 1024;
const POSITION_OVERHEAD_BYTES = 160;

export function isSavedCursor(cursor: number): boolean {
  return cursor >= FIRST_CURSOR && cursor < 2 * FIRST_CURSOR;
}

export class SavedCursors {
  readonly #context: ReplicationContext;
  /** Used cursors are kept apart, so that a fast scan does not evict the cursor of a slow scan. */
  readonly #unused = new RecentPositions(UNUSED_BYTES_MAX);
  readonly #used = new RecentPositions(USED_BYTES_MAX);
  #serial: number;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#serial = Math.imul(context.engine.identity.incarnation, SERIALS_PER_INCARNATION) >>> 0;
  }

  /** Returns a new cursor for the position. `previous` is the cursor that the client has sent. */
  save(keyspace: KeyspaceNumber, position: KeyPosition, previous: number): number {
    const { peers, requestMs, view } = this.#context;
    this.#serial = (this.#serial + 1) % SERIALS;
    const inSlot = (view.self % ISSUERS) * SERIALS + this.#serial;
    const cursor = FIRST_CURSOR + position.slot * CURSORS_PER_SLOT + inSlot;
    const request = { kind: 'save-cursor', cursor, position, previous } as const;
    this.respond(request);
    // The reply to the client need not wait, because the other nodes can ask the issuer.
    for (const member of view.primaries(view.keyspace(keyspace), position.slot)) {
      if (this.#canAsk(member)) void callPeer(peers, member, request, requestMs);
    }
    return cursor;
  }

  /** Returns the position of a cursor, or the start of its slot if no node has the position. */
  async load(keyspace: KeyspaceNumber, cursor: number): Promise<KeyPosition> {
    const own = this.#use(cursor);
    if (own !== undefined) return own;
    const { peers, requestMs, view } = this.#context;
    const slot = Math.floor((cursor - FIRST_CURSOR) / CURSORS_PER_SLOT) as Slot;
    const issuer = Math.floor(cursor / SERIALS) % ISSUERS;
    const request = { kind: 'read-cursor', cursor } as const;
    for (const member of new Set([issuer, ...view.primaries(view.keyspace(keyspace), slot)])) {
      if (!this.#canAsk(member)) continue;
      const reply = await callPeer(peers, member, request, requestMs, { endsOnSilence: true });
      if (reply.kind === 'cursor' && reply.position !== undefined) return reply.position;
    }
    return startOfSlot(slot);
  }

  respond(request: CursorRequest): CursorReply {
    if (request.kind === 'read-cursor') {
      return { kind: 'cursor', position: this.#use(request.cursor) };
    }
    this.#use(request.previous);
    this.#unused.add(request.cursor, request.position);
    return { kind: 'cursor', position: undefined };
  }

  #use(cursor: number): KeyPosition | undefined {
    const position = this.#unused.take(cursor) ?? this.#used.take(cursor);
    if (position !== undefined) this.#used.add(cursor, position);
    return position;
  }

  #canAsk(member: MemberIndex): boolean {
    const { peers, view } = this.#context;
    if (member === view.self || member >= view.memberCount || !view.isAlive(member)) return false;
    return peers.supports(member, 'ordered-listings') === true;
  }
}

/** Maps cursors to positions, and forgets the oldest positions beyond its size. */
class RecentPositions {
  readonly #bytesMax: number;
  /** A key is kept as a string, because a small buffer would retain the memory around it. */
  readonly #positions = new Map<number, { slot: Slot; hash: number; after: string | undefined }>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  add(cursor: number, { slot, hash, after }: KeyPosition): void {
    if (this.#positions.has(cursor)) return;
    this.#positions.set(cursor, { slot, hash, after: after?.toString('latin1') });
    this.#bytes += POSITION_OVERHEAD_BYTES + (after?.length ?? 0);
    while (this.#bytes > this.#bytesMax) this.take(this.#positions.keys().next().value as number);
  }

  take(cursor: number): KeyPosition | undefined {
    const found = this.#positions.get(cursor);
    if (found === undefined) return undefined;
    const { slot, hash, after } = found;
    this.#positions.delete(cursor);
    this.#bytes -= POSITION_OVERHEAD_BYTES + (after?.length ?? 0);
    return { slot, hash, after: after === undefined ? undefined : Buffer.from(after, 'latin1') };
  }
}
