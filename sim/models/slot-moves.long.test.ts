// Checks that no schedule causes a violation when all migration rules are enabled, and that
// disabling any one rule causes a violation. A known seed shows each violation, or a handwritten
// schedule where random schedules rarely do.

import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { seedsFrom } from '../../test/support/inputs/test-repeats.ts';
import { type Change, SlotMoves, type Violation } from './slot-moves.ts';
import { RULES, type Rule } from './slot-rules.ts';
import { runSchedule, SHAPE_NAMES, SHAPES, type ShapeName } from './slot-schedules.ts';
import { firstTopology, type NodeSet } from './slot-topology.ts';

for (const name of SHAPE_NAMES) {
  test(`slot migrations lose no data: ${name}`, () => {
    let moves = 0;
    const seeds = seedsFrom(1, 300);
    for (const seed of seeds) {
      const run = runSchedule(seed, SHAPES[name]);
      equal(run.violation, undefined, `seed ${seed}`);
      moves += run.moves;
    }
    ok(moves > seeds.length / 2, `only ${moves} migrations in ${seeds.length} seeds`);
  });
}

test('cancellations go on without a member that is down, unless its quorums need it', () => {
  const countRuns = (name: ShapeName) => {
    return seedsFrom(1, 50).filter((seed) => runSchedule(seed, SHAPES[name]).hasSparedMember)
      .length;
  };
  ok(countRuns('one down') > 3);
  equal(countRuns('one down, W=1, R=N'), 0);
});

/**
 * Maps each rule to a shape and seed that fail without it. If schedule generation changes, search
 * for new seeds starting at 1.
 */
const FOUND_BY: Partial<Record<Rule, readonly [ShapeName, number]>> = {
  switching: ['all replaced', 13],
  'cancel in steps': ['all replaced', 563],
  taken: ['all replaced', 5],
  'both lists': ['W=N, R=1', 4],
  'handed over': ['all replaced', 1],
  'owners too': ['W=1, R=N', 718],
  watermark: ['W=N, R=1', 64],
  'lost unheard': ['one lost', 1],
  'away outvoted': ['one down, W=1, R=N', 211],
  'copies refused': ['all replaced', 19],
};

const [A, B, C] = [0, 1, 2];
const FIRST = 0b000111;
const ONE_NEW = 0b001110;
const ALL_NEW = 0b111000;
const ALL = [0, 1, 2, 3, 4, 5];

/** Handwritten schedules for violations that 10,000 random seeds do not find. */
const SCHEDULES: Partial<Record<Rule, (play: ScheduleDriver) => void>> = {
  // A late response arrives from a node that has dropped the slot.
  'requests over': (play) => {
    play.write(B, [C]);
    play.model.read(A);
    play.move(ALL_NEW);
    play.model.drop(B, 3);
    play.deliver(({ from, to }) => from === A && to === B);
    play.deliver(({ from }) => from === B);
  },
  // A write from a node that still knows only the old owners arrives after the comparisons.
  'late comparisons': (play) => {
    play.propose({ kind: 'plan', next: ALL_NEW }, ALL);
    play.propose({ kind: 'advance' }, [3, 4, 5]);
    play.handOver(FIRST, ALL_NEW);
    play.write(A, [B]);
    play.adoptLatest(ALL);
    play.propose({ kind: 'advance' }, ALL);
    play.readAll(3);
  },
  // A late write from a node that has been declared lost reaches a node that does not know about
  // the loss yet.
  'anew without lost': (play) => {
    play.propose({ kind: 'plan', next: ONE_NEW }, ALL);
    play.propose({ kind: 'advance' }, [1, 2, 3, 4, 5]);
    play.propose({ kind: 'lose', lost: 1 << A }, [1, 3]);
    play.handOver(FIRST, 0b001010);
    play.write(A, [C]);
    play.adoptLatest([2]);
    play.handOver(0b000010, 0b000100);
    play.propose({ kind: 'advance' }, [1, 2, 3]);
    play.model.read(3);
    play.deliver(({ from, to }) => from === 3 && to === B);
    play.deliver(({ from, to }) => from === B && to === 3);
  },
  // A member learns of its mark, misses the cancellation, and reads from its former replicas.
  'mark renewed': (play) => {
    const others = [A, B, C, 4, 5];
    play.move(ONE_NEW);
    play.propose({ kind: 'mark', away: 1 << 3 }, ALL);
    play.propose({ kind: 'cancel' }, others);
    play.propose({ kind: 'advance' }, others);
    play.handOver(ONE_NEW, FIRST);
    play.propose({ kind: 'advance' }, others);
    play.propose({ kind: 'advance' }, others);
    play.write(A, [B]);
    play.model.read(3);
    play.deliver(({ from, to }) => from === 3 && to === C);
    play.deliver(({ from }) => from === C);
  },
  // A tombstone is erased after its watermark was read, and before the comparison.
  'purge at rest': (play) => {
    play.write(A, [B, C]);
    play.write(A, [B, C], true);
    play.model.beginPurge(A);
    for (let step = 0; step < 3; step++) play.purge();
    play.propose({ kind: 'plan', next: ALL_NEW }, ALL);
    play.propose({ kind: 'advance' }, ALL);
    play.handOver(FIRST, ALL_NEW, 1);
    play.purge();
    play.handOver(FIRST, ALL_NEW, 2);
    play.propose({ kind: 'advance' }, ALL);
    play.readAll(3);
  },
  // Only node A has an unacknowledged write, and returns that write to a read before dropping the
  // slot.
  'level drop': (play) => {
    play.propose({ kind: 'plan', next: ONE_NEW }, ALL);
    play.propose({ kind: 'advance' }, ALL);
    play.handOver(FIRST, ONE_NEW);
    play.write(A, []);
    play.readAll(A);
    play.model.timeOut(A);
    play.propose({ kind: 'advance' }, ALL);
    play.propose({ kind: 'advance' }, ALL);
    play.model.drop(A, B);
    play.model.settle();
  },
  // Node A drops its write, then issues a new write whose dot appears to supersede the dropped
  // write.
  'another actor': (play) => {
    play.write(A, [B, C]);
    play.move(ALL_NEW);
    play.model.drop(A, 3);
    play.model.writeAsFallback(A);
    play.deliver(() => true);
    play.readAll(3);
  },
};

for (const rule of Object.keys(RULES) as Rule[]) {
  test(`the model detects a violation without this rule: ${RULES[rule]}`, () => {
    const found = FOUND_BY[rule];
    const schedule = SCHEDULES[rule];
    const violationOf = (without?: Rule): Violation | undefined => {
      if (found !== undefined) return runSchedule(found[1], SHAPES[found[0]], without).violation;
      const play = new ScheduleDriver(without);
      schedule?.(play);
      return play.model.violation;
    };
    ok(violationOf(rule) !== undefined, 'without the rule');
    equal(violationOf(), undefined, 'with all rules');
  });
}

/**
 * Drives the model through a handwritten schedule, several events per call. Messages are delivered
 * only on request.
 */
class ScheduleDriver {
  readonly model: SlotMoves;

  constructor(without: Rule | undefined) {
    const quorums = { read: 2, write: 2 };
    this.model = new SlotMoves(ALL.length, firstTopology(FIRST), quorums, without);
  }

  /** Makes the given nodes adopt the latest topology, then sends heartbeats from all nodes. */
  adoptLatest(nodes: readonly number[]): void {
    for (const node of nodes) this.model.adoptTopology(node, this.model.latest);
    for (const node of ALL) this.model.heartbeat(node, -1);
  }

  propose(change: Change, takenBy: readonly number[]): void {
    for (const controller of ALL) {
      const { epoch } = this.model.latest;
      this.model.propose(controller, change);
      if (this.model.latest.epoch > epoch) break;
    }
    this.adoptLatest(takenBy);
  }

  handOver(sources: NodeSet, receivers: NodeSet, moments = 3): void {
    for (let moment = 0; moment < moments; moment++) {
      for (const from of membersOf(sources)) {
        for (const to of membersOf(receivers)) this.model.handOver(from, to);
      }
    }
    for (const node of ALL) this.model.heartbeat(node, -1);
  }

  /** Migrates the slot from the first preference list to `next`. */
  move(next: NodeSet): void {
    this.propose({ kind: 'plan', next }, ALL);
    this.propose({ kind: 'advance' }, ALL);
    this.handOver(FIRST, next);
    this.propose({ kind: 'advance' }, ALL);
    this.propose({ kind: 'advance' }, ALL);
  }

  /** Performs a write that is replicated only to `others`. */
  write(coordinator: number, others: readonly number[], isDelete = false): void {
    this.model.write(coordinator, isDelete);
    this.deliver(({ kind, from, to }) => {
      return kind === 'store' && from === coordinator && others.includes(to);
    });
    this.deliver(({ kind, to }) => kind === 'stored' && to === coordinator);
    this.model.messages.length = 0;
  }

  readAll(coordinator: number): void {
    this.model.read(coordinator);
    while (this.model.messages.length > 0) this.deliver(() => true);
  }

  deliver(isMeant: (message: SlotMoves['messages'][number]) => boolean): void {
    for (const message of this.model.messages.splice(0)) {
      if (isMeant(message)) this.model.deliver(message);
      else this.model.messages.push(message);
    }
  }

  purge(): void {
    for (const node of [A, B, C]) this.model.continuePurge(node);
  }
}

function membersOf(set: NodeSet): number[] {
  return ALL.filter((node) => (set & (1 << node)) !== 0);
}
