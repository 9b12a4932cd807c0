// The latest heartbeat of every member, including this node, and the selection of what to send in
// digests and answers. Messages have a limited size, so a digest covers a window that rotates
// through the members, and heartbeats are sent in the order of how outdated the receiver is
// (Scuttlebutt's depth ordering). Every member is thus covered eventually, however small the limit
// is.
//
// Gossip never adds members: heartbeats of unknown nodes are ignored.

import { assert } from '../../base/assert.ts';
import { sumOf } from '../../base/lists/sums.ts';
import {
  gapBetween,
  type Heartbeat,
  heartbeatBytes,
  IDLE,
  isLater,
  type Load,
  MESSAGE_OVERHEAD_BYTES,
  type Stamp,
  stampBytes,
} from './gossip-message.ts';

export interface MemberTableOptions {
  /** Node numbers, in the order of the topology. */
  readonly members: readonly number[];
  /** Index of this node in `members`. */
  readonly self: number;
  readonly generation: number;
  readonly epoch: number;
  readonly messageBytesMax: number;
}

export class MemberTable {
  readonly #heartbeats: Heartbeat[] = [];
  readonly #indexes = new Map<number, number>();
  readonly #self: number;
  #bytesMax = 0;
  /** Index of the member with which the next digest starts. */
  #cursor = 0;

  constructor({ members, self, generation, epoch, messageBytesMax }: MemberTableOptions) {
    assert(self >= 0 && self < members.length, 'a node must be a member of its own cluster');
    this.#self = self;
    this.setMessageBytesMax(messageBytesMax);
    this.extend(members);
    this.#heartbeats[self] = { ...this.of(self), generation, epoch };
  }

  setMessageBytesMax(bytes: number): void {
    this.#bytesMax = bytes - MESSAGE_OVERHEAD_BYTES;
  }

  get size(): number {
    return this.#heartbeats.length;
  }

  extend(members: readonly number[]): void {
    for (const member of members) {
      this.#indexes.set(member, this.#heartbeats.length);
      const unknownMembers = { generation: 0, version: 0, hasLeft: false, epoch: 0, load: IDLE };
      this.#heartbeats.push({ member, ...unknownMembers });
    }
  }

  setEpoch(epoch: number): void {
    this.#heartbeats[this.#self] = { ...this.of(this.#self), epoch };
  }

  of(index: number): Heartbeat {
    return this.#heartbeats[index] as Heartbeat;
  }

  indexOf(member: number): number | undefined {
    return this.#indexes.get(member);
  }

  isKnown(index: number): boolean {
    return this.of(index).generation > 0;
  }

  /** Increments the heartbeat of this node. */
  beat(load: Load): void {
    const own = this.of(this.#self);
    this.#heartbeats[this.#self] = { ...own, version: own.version + 1, load };
  }

  /** Returns the final heartbeat of this generation. */
  leave(): Heartbeat {
    const own = this.of(this.#self);
    const last = { ...own, version: own.version + 1, hasLeft: true };
    this.#heartbeats[this.#self] = last;
    return last;
  }

  /**
   * Stores a heartbeat if it is newer than the known one, and then returns the index of the member,
   * otherwise undefined. A newer heartbeat of this node itself must come from an earlier run. This
   * node refutes it by taking a higher generation.
   */
  merge(heartbeat: Heartbeat): number | undefined {
    const index = this.#indexes.get(heartbeat.member);
    if (index === undefined || !isLater(heartbeat, this.of(index))) return undefined;
    if (index === this.#self) {
      this.refute(heartbeat);
      return undefined;
    }
    this.#heartbeats[index] = heartbeat;
    return index;
  }

  /** Moves to a higher generation than the one that other nodes have seen for this node. */
  refute({ generation }: Stamp): void {
    const own = this.of(this.#self);
    this.#heartbeats[this.#self] = { ...own, generation: generation + 1, version: 1 };
  }

  /**
   * Returns the stamp of this node and as many other stamps as fit, continuing where the last
   * digest ended.
   */
  digest(): Stamp[] {
    const count = this.#heartbeats.length;
    const stamps: Stamp[] = [stampOf(this.of(this.#self))];
    let left = this.#bytesMax - stampBytes(this.of(this.#self));
    for (let step = 0; step < count; step++) {
      const index = this.#cursor;
      const heartbeat = this.of(index);
      if (index !== this.#self) {
        left -= stampBytes(heartbeat);
        if (left < 0) break;
        stamps.push(stampOf(heartbeat));
      }
      this.#cursor = (index + 1) % count;
    }
    return stamps;
  }

  /**
   * Compares another node's stamps with the table. Returns the heartbeats that the other node is
   * missing, and the stamps of the heartbeats wanted from it, which are at least `wantedGap` rounds
   * newer than the known ones.
   */
  compare(stamps: readonly Stamp[], wantedGap = 1): { heartbeats: Heartbeat[]; wanted: Stamp[] } {
    const wants: Gap[] = [];
    const news: Gap[] = [];
    for (const theirs of stamps) {
      const index = this.#indexes.get(theirs.member);
      if (index === undefined) continue;
      const own = this.of(index);
      if (isLater(own, theirs)) news.push({ index, gap: gapBetween(own, theirs) });
      else if (isLater(theirs, own)) {
        const gap = gapBetween(theirs, own);
        if (index === this.#self) this.refute(theirs);
        else if (gap >= wantedGap) wants.push({ index, gap });
      }
    }
    // Wanted stamps get at most half of the bytes, so that there is always room for heartbeats.
    const wanted = this.#mostOutOfDate(wants, this.#bytesMax / 2, stampBytes).map(stampOf);
    const pending = sumOf(wanted, (stamp) => stampBytes(stamp));
    return {
      wanted,
      heartbeats: this.#mostOutOfDate(news, this.#bytesMax - pending, heartbeatBytes),
    };
  }

  #mostOutOfDate(
    gaps: Gap[],
    bytesMax: number,
    bytesOf: (heartbeat: Heartbeat) => number,
  ): Heartbeat[] {
    gaps.sort((a, b) => (a.gap === b.gap ? 0 : b.gap - a.gap));
    const chosen: Heartbeat[] = [];
    let left = bytesMax;
    for (const { index } of gaps) {
      const heartbeat = this.of(index);
      left -= bytesOf(heartbeat);
      if (left < 0) break;
      chosen.push(heartbeat);
    }
    return chosen;
  }
}

interface Gap {
  readonly index: number;
  readonly gap: number;
}

function stampOf({ member, generation, version, hasLeft }: Heartbeat): Stamp {
  return { member, generation, version, hasLeft };
}
