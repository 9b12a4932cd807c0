// One active-active key on four primaries with skewed clocks, and a log. Each copy is stored and
// sent as bytes, and remembers the commands that it has seen, for the specification.

import { withClosedContext } from '../../../src/dynamo/causality/counter.ts';
import { actorOf, type Dot, nodeNumberOf } from '../../../src/dynamo/causality/dot.ts';
import { fromMillis, tick } from '../../../src/dynamo/causality/hybrid-clock.ts';
import { decodeObject, encodeObject } from '../../../src/dynamo/causality/object-format.ts';
import { contextUpTo, LOG, positionIn } from '../../../src/dynamo/causality/position.ts';
import { ACTORS_MAX } from '../../../src/dynamo/causality/pruning.ts';
import { EMPTY_OBJECT, isBehind, versionOf } from '../../../src/dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import {
  descends,
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../../src/dynamo/causality/version-vector.ts';
import { isErasable, raisedWatermark } from '../../../src/dynamo/objects/watermark-rules.ts';
import { decideCommand, readValue } from './commands.ts';
import type { Rules } from './rules.ts';
import { type Command, type Event, eventOf } from './specification.ts';

export const START_MS = 1_800_000_000_000;

const PROVISIONAL_POSITION = 2 ** 40;
/** A node that writes as a fallback or for a load, and a node that has crashed very often. */
const OUTSIDER = 8;
const CRASHER = 9;
/** The crashing node begins with this incarnation, so a cut removes other nodes' entries first. */
const LATE_INCARNATION = 1_000;

export interface Copy {
  readonly object: StoredObject;
  readonly seen: ReadonlySet<Event>;
}

export interface Primary {
  copy: Copy;
  last: Dot;
  time: number;
  watermark: VersionVector;
  readonly skewMs: number;
}

interface Purge {
  readonly watermark: VersionVector;
  readonly nowMs: number;
  /** The primaries that have not raised their watermarks; undefined before the comparison. */
  waiting: Primary[] | undefined;
}

const NOTHING: Copy = { object: EMPTY_OBJECT, seen: new Set() };

export class Replicas {
  readonly primaries: readonly Primary[];
  /** Every copy that has existed. Any of them may arrive anywhere, at any time. */
  readonly copies: Copy[] = [];
  nowMs = START_MS;
  erasedCount = 0;
  readonly #rules: Rules;
  /** The result of the last logged write. */
  #logged = NOTHING;
  #position = 0;
  #outsiderCount = 0;
  #crashCount = 0;
  #purge: Purge | undefined;
  #purgedTime = 0;

  constructor(rules: Rules, skewsMs: readonly number[]) {
    this.#rules = rules;
    this.primaries = skewsMs.map((skewMs, index) => {
      const last = { actor: actorOf(index + 1, 1), counter: 0 };
      return { copy: NOTHING, last, time: 0, watermark: EMPTY_VECTOR, skewMs };
    });
  }

  merge(a: Copy, b: Copy): Copy {
    return { object: stored(this.#rules.merge(a.object, b.object)), seen: a.seen.union(b.seen) };
  }

  deliver(primary: Primary, copy: Copy): void {
    this.#store(primary, this.merge(primary.copy, copy));
  }

  /** Runs a command unless it needs the log. A backdated write has an early time. */
  writeDirectly(primary: Primary, command: Command, { isBackdated = false } = {}): void {
    const isGuarded = command.kind === 'delete' || command.kind === 'expire';
    if (isGuarded && readValue(primary.copy.object, this.nowMs)?.isLogged) return;
    const dot = { ...primary.last, counter: primary.last.counter + 1 };
    const ownTime = this.#tick(primary);
    const time = isBackdated ? Math.max(ownTime - fromMillis(400), this.#purgedTime + 1) : ownTime;
    const copy = this.#run(primary.copy, command, { dot, time });
    if (copy === undefined) return;
    primary.last = dot;
    this.#store(primary, copy);
  }

  /** Runs a command on a leader, which has read a majority. It numbers the write afterwards. */
  writeThroughLog(leader: Primary, command: Command, others: readonly Primary[]): void {
    for (const copy of [this.#logged, ...others.map((each) => each.copy)])
      this.deliver(leader, copy);
    const dot = { actor: LOG, counter: PROVISIONAL_POSITION };
    const copy = this.#run(leader.copy, command, { dot, time: this.#tick(leader) });
    if (copy === undefined) return;
    const position = ++this.#position;
    const finalOf = (each: number) => (each === PROVISIONAL_POSITION ? position : each);
    const object = stored(this.#rules.renumber(copy.object, { finalOf, hasTimes: false }));
    this.#logged = { ...copy, object };
    this.#store(leader, this.#logged);
  }

  /** Delivers a value that a node without a copy has written, as a fallback or a load does. */
  writeFromOutside(primary: Primary, command: Command, expiresAt: number): void {
    if (this.#purge !== undefined) return;
    const dot = { actor: actorOf(OUTSIDER, ++this.#outsiderCount), counter: 1 };
    const time = Math.max(fromMillis(this.nowMs), this.#purgedTime + 1);
    const { isCollection, value } = decideCommand(EMPTY_OBJECT, command, this.nowMs)!;
    const sibling = { dot, time, expiresAt, isTombstone: false, value, isCollection };
    const execution = { command, process: dot.actor, isLogged: false, time, past: NOTHING.seen };
    const event = eventOf({ ...execution, expiredAt: undefined, isAbsent: true });
    const object = stored({ context: [dot], siblings: [this.#rules.load(sibling)] });
    const expiry = { time, firstTime: time, expiresAt };
    const copy = { object, seen: new Set([Object.assign(event, { expiry })]) };
    this.copies.push(copy);
    this.deliver(primary, copy);
  }

  restart(primary: Primary): void {
    primary.last = { actor: (primary.last.actor + 1) as Dot['actor'], counter: 0 };
  }

  /** Runs a command on a copy whose context is as long as after a hundred crashes. */
  writeAfterCrashes(primary: Primary, command: Command): void {
    const { copy } = primary;
    if (copy.object.siblings.length === 0) return;
    const crashes = Array.from({ length: ACTORS_MAX }, () => {
      return { actor: actorOf(CRASHER, LATE_INCARNATION + this.#crashCount++), counter: 1 };
    });
    const long = {
      ...copy,
      object: { ...copy.object, context: mergeVectors(copy.object.context, crashes) },
    };
    primary.copy = long;
    this.writeDirectly(primary, command);
    if (primary.copy === long) primary.copy = copy;
  }

  strip(primary: Primary): void {
    this.#store(primary, {
      ...primary.copy,
      object: stored(this.#rules.strip(primary.copy.object, this.nowMs)),
    });
  }

  /** Closes a context, if all primaries confirm it. */
  close(primary: Primary): void {
    const { object } = primary.copy;
    if (object.siblings.length === 0) return;
    if (!this.primaries.every(({ copy }) => haveSameContext(copy.object, object))) return;
    const nodes = this.primaries.map(({ last }) => nodeNumberOf(last.actor));
    this.#store(primary, { ...primary.copy, object: stored(withClosedContext(object, nodes)) });
  }

  /** Exchanges the copies that differ by their versions, as anti-entropy does, until none do. */
  repair(): void {
    for (let round = 0; round < 3; round++) {
      for (const source of this.primaries) {
        for (const target of this.primaries) {
          const isWanted = isBehind(versionOf(target.copy.object), versionOf(source.copy.object));
          if (isWanted) this.deliver(target, source.copy);
          else target.copy = { ...target.copy, seen: target.copy.seen.union(source.copy.seen) };
        }
      }
    }
  }

  /** Takes the next step of a purge: the report, the comparison, or the raising of a watermark. */
  advancePurge(): void {
    const purge = this.#purge;
    if (purge === undefined) this.#purge = this.#openPurge();
    else if (purge.waiting === undefined) {
      this.repair();
      purge.waiting = [...this.primaries];
      this.#purgedTime = Math.max(...this.primaries.map(({ time }) => time));
    } else {
      this.#raise(purge.waiting.pop()!, purge);
      if (purge.waiting.length === 0) this.#purge = undefined;
    }
  }

  #openPurge(): Purge {
    const others = [
      { actor: actorOf(OUTSIDER, this.#outsiderCount), counter: 1, isClosed: true } as const,
      {
        actor: actorOf(CRASHER, LATE_INCARNATION + this.#crashCount - 1),
        counter: 1,
        isClosed: true,
      } as const,
    ];
    const applied = Math.max(...this.primaries.map(({ copy }) => positionIn(copy.object.context)));
    const watermark = [contextUpTo(applied), others].reduce(
      mergeVectors,
      raisedWatermark(this.primaries),
    );
    return { watermark, nowMs: this.nowMs, waiting: undefined };
  }

  #raise(primary: Primary, { nowMs, watermark }: Purge): void {
    primary.watermark = mergeVectors(primary.watermark, watermark);
    primary.time = Math.max(primary.time, this.#purgedTime);
    const { object, seen } = primary.copy;
    if (object.siblings.length > 0 && !isErasable(object, primary.watermark, nowMs)) return;
    this.erasedCount += object.siblings.length;
    this.#store(primary, { object: { context: primary.watermark, siblings: [] }, seen });
  }

  #run(known: Copy, command: Command, { dot, time }: { dot: Dot; time: number }): Copy | undefined {
    const { nowMs } = this;
    const write = decideCommand(known.object, command, nowMs);
    if (write === undefined) return undefined;
    const author = { nextDot: () => dot, nextTime: () => time };
    const options = { author, order: 'derived', mayCount: true, purgedTime: 0, nowMs } as const;
    const object = stored(this.#rules.write(known.object, write, options));
    const expiresAt = known.object.siblings[0]?.expiresAt ?? 0;
    const event = eventOf({
      command,
      process: dot.actor,
      isLogged: dot.actor === LOG,
      time: object.siblings[0]!.time,
      past: known.seen,
      expiredAt: expiresAt !== 0 && expiresAt <= nowMs ? fromMillis(expiresAt) : undefined,
      isAbsent: known.object.siblings.length === 0,
    });
    return { object, seen: new Set([...known.seen, event]) };
  }

  #tick(primary: Primary): number {
    primary.time = tick(primary.time, this.nowMs + primary.skewMs);
    return primary.time;
  }

  #store(primary: Primary, copy: Copy): void {
    primary.copy = copy;
    primary.time = Math.max(primary.time, copy.object.siblings[0]?.time ?? 0);
    this.copies.push(copy);
  }
}

export function haveSameContext(a: StoredObject, b: StoredObject): boolean {
  return descends(a.context, b.context) && descends(b.context, a.context);
}

function stored(object: StoredObject): StoredObject {
  return decodeObject(encodeObject(object));
}
