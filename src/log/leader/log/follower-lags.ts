// Tracks since when each follower in another data center has lacked a committed entry, which is
// part of the lag of that data center. Entries have no time, so the leader samples its position.

import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { Group } from './group.ts';
import type { LogContext } from './log-context.ts';

/** Beyond this number, every second sample of a follower is dropped. */
const SAMPLES_MAX = 64;

/** A follower that lacks this position has lacked an entry since this monotonic time. */
interface Sample {
  readonly position: number;
  readonly sinceMs: number;
  /** The entries since the previous sample were committed after this monotonic time. */
  readonly afterMs: number;
}

export class FollowerLags {
  readonly #context: LogContext;
  readonly #groups: { readonly all: Iterable<Group> };
  /** The samples that each lagging follower has not reached, the oldest first. */
  #samples = new Map<Group, Map<MemberIndex, Sample[]>>();
  /** The time of the last tick, and the groups that this node has led then. */
  #tickMs = Number.NEGATIVE_INFINITY;
  #led = new Set<Group>();

  constructor(context: LogContext, groups: { readonly all: Iterable<Group> }) {
    this.#context = context;
    this.#groups = groups;
  }

  /** Returns the monotonic time of the oldest entry that the member lacks, or Infinity. */
  findOldestMs(member: MemberIndex): number {
    return this.#findEarliest(member, 'sinceMs');
  }

  /**
   * Returns a monotonic time before which the member has all committed entries, or Infinity if it
   * had all at the last tick. Unlike findOldestMs(), it is never too late.
   */
  findCompleteMs(member: MemberIndex): number {
    return this.#findEarliest(member, 'afterMs');
  }

  #findEarliest(member: MemberIndex, time: 'sinceMs' | 'afterMs'): number {
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const [{ raft }, byMember] of this.#samples) {
      const follower = raft.leader?.followers.find((each) => each.member === member);
      const sample = byMember.get(member)?.find(({ position }) => {
        return position > (follower?.matched ?? 0);
      });
      oldestMs = Math.min(oldestMs, sample?.[time] ?? oldestMs);
    }
    return oldestMs;
  }

  /** Call it at every tick of gossip. Further calls make the times more exact. */
  tick(nowMs: number): void {
    const { hints, requestMs, view } = this.#context;
    const home = view.dataCenterOf(view.self);
    const earlier = this.#samples;
    const ledEarlier = this.#led;
    const earlierMs = this.#tickMs;
    this.#samples = new Map();
    this.#led = new Set();
    this.#tickMs = nowMs;
    for (const group of this.#groups.all) {
      const { raft } = group;
      if (raft.leader !== undefined) this.#led.add(group);
      // A new leader does not know when its predecessor has committed an entry.
      const afterMs = ledEarlier.has(group) ? earlierMs : Number.NEGATIVE_INFINITY;
      for (const follower of raft.leader?.followers ?? []) {
        const { matched, member } = follower;
        if (view.dataCenterOf(member) === home || matched >= raft.committed) continue;
        const known = earlier.get(group)?.get(member) ?? [];
        const samples = known.filter(({ position }) => position > matched);
        if (samples.at(-1)?.position !== raft.committed) {
          samples.push({ position: raft.committed, sinceMs: nowMs, afterMs });
        }
        const byMember = this.#samples.getOrInsertComputed(group, () => new Map());
        byMember.set(member, samples.length > SAMPLES_MAX ? thinOut(samples) : samples);
        const oldest = samples[0] as Sample;
        const ageMs = nowMs - oldest.sinceMs;
        // A follower that is down may return to another leader, which knows nothing of this age.
        const isAway = !view.isAlive(member) && ageMs >= requestMs;
        const mustSkip = follower.sent < raft.log.base;
        if (!isAway && !mustSkip) continue;
        hints.recordDropped(view.nodeNumber(member), ageMs, { ageMsMax: nowMs - oldest.afterMs });
      }
    }
  }
}

/** Merges each pair of samples, so that no age is underestimated. */
function thinOut(samples: readonly Sample[]): Sample[] {
  return samples.flatMap((sample, at) => {
    return at % 2 === 1 ? [] : [{ ...sample, position: (samples[at + 1] ?? sample).position }];
  });
}
