// Random schedules for the model of slot-moves.ts. A seed decides which events occur, in which
// order, and at which rates. Some rules matter only when nodes learn slowly and other rules only
// when deletes are frequent, so the rates vary between runs by a factor of ten.

import { SimRandom } from '../world/sim-random.ts';
import { EventRates } from './model-search.ts';
import { type Change, type Quorums, SlotMoves, type Violation } from './slot-moves.ts';
import { sizeOf } from './slot-node.ts';
import type { Rule } from './slot-rules.ts';
import {
  firstTopology,
  isMoving,
  type NodeSet,
  type SlotTopology,
  SWITCHING,
} from './slot-topology.ts';

export interface Shape {
  /** The sequence of preference lists to which the slot migrates. */
  readonly lists: readonly NodeSet[];
  readonly quorums: Quorums;
  /** Whether one member is declared lost while it is still running. */
  readonly hasLost?: boolean;
  readonly areOwnersFull?: boolean;
  /** Whether members are marked as down while they are still running, and many plans cancelled. */
  readonly hasAway?: boolean;
}

const MAJORITY: Quorums = { read: 2, write: 2 };
const ONE_BY_ONE = [0b000111, 0b001110, 0b011100, 0b111000, 0b110001];
const GROWING = [0b0001, 0b0011, 0b0111, 0b1110, 0b0110, 0b0100];

export const SHAPES = {
  'one replaced': { lists: ONE_BY_ONE, quorums: MAJORITY },
  'all replaced': { lists: [0b000111, 0b111000, 0b000111], quorums: MAJORITY },
  'grows and shrinks': { lists: GROWING, quorums: MAJORITY },
  'W=1, R=N': { lists: GROWING, quorums: { read: 3, write: 1 } },
  'W=N, R=1': { lists: GROWING, quorums: { read: 1, write: 3 } },
  'copies are raised and lowered': {
    lists: [0b00111, 0b11111, 0b00111, 0b00001, 0b11111, 0b11100],
    quorums: { read: 'majority', write: 'majority' },
  },
  'one lost': { lists: [0b00111, 0b01110, 0b11100], quorums: MAJORITY, hasLost: true },
  'full owners': { lists: ONE_BY_ONE, quorums: MAJORITY, areOwnersFull: true },
  'full owners, which grow and shrink': { lists: GROWING, quorums: MAJORITY, areOwnersFull: true },
  'full owners, of which one is lost': {
    lists: [0b00111, 0b01110, 0b11100],
    quorums: MAJORITY,
    hasLost: true,
    areOwnersFull: true,
  },
  'one down': { lists: ONE_BY_ONE, quorums: MAJORITY, hasAway: true },
  'one down, and full owners': {
    lists: ONE_BY_ONE,
    quorums: MAJORITY,
    hasAway: true,
    areOwnersFull: true,
  },
  'one down, W=1, R=N': { lists: ONE_BY_ONE, quorums: { read: 3, write: 1 }, hasAway: true },
  'one down, while copies are raised and lowered': {
    lists: [0b00111, 0b01111, 0b00111, 0b11111, 0b00011, 0b00111],
    quorums: { read: 'majority', write: 'majority' },
    hasAway: true,
  },
} as const satisfies Record<string, Shape>;

export type ShapeName = keyof typeof SHAPES;
export const SHAPE_NAMES = Object.keys(SHAPES) as ShapeName[];

export interface Outcome {
  readonly violation: Violation | undefined;
  readonly epochs: number;
  /** Number of completed migrations. */
  readonly moves: number;
  readonly acknowledged: number;
  readonly hasSparedMember: boolean;
}

const NODES = 6;
const EVENTS = 2_000;

/** Candidate relative rates for each kind of event. */
const RATES = {
  request: [20, 50, 100],
  fallback: [0, 2],
  take: [30, 100, 300],
  gossip: [20, 100],
  propose: [100, 200],
  handOver: [200, 600],
  compare: [2, 10, 30],
  purge: [0, 50, 300],
  drop: [10, 40],
  timeOut: [20, 60],
  restart: [0, 1],
  deliver: [200, 500],
} as const;

export function runSchedule(seed: number, shape: Shape, without?: Rule): Outcome {
  return new Schedule(seed, shape, without).run();
}

class Schedule {
  readonly #random: SimRandom;
  readonly #shape: Shape;
  readonly #model: SlotMoves;
  readonly #rates: EventRates<keyof typeof RATES>;
  readonly #lossRate: number;
  readonly #repeatRate: number;
  readonly #cancelRate: number;
  readonly #deleteRate: number;
  #listIndex = 0;

  constructor(seed: number, shape: Shape, without?: Rule) {
    const random = new SimRandom(seed);
    this.#random = random;
    this.#shape = shape;
    const first = firstTopology(shape.lists[0] as NodeSet);
    this.#model = new SlotMoves(NODES, first, shape.quorums, without);
    this.#model.areOwnersFull = shape.areOwnersFull ?? false;
    this.#rates = new EventRates(random, RATES);
    this.#lossRate = random.pick([0, 0.1, 0.3, 0.5]);
    this.#repeatRate = random.pick([0.02, 0.1, 0.5]);
    this.#cancelRate = random.pick([0, 0.01, 0.05]);
    this.#deleteRate = random.pick([0.1, 0.4, 0.8]);
  }

  run(): Outcome {
    const model = this.#model;
    for (let n = 0; n < EVENTS && model.violation === undefined; n++) this.#event();
    if (model.violation === undefined) model.settle();
    const { violation, latest, acknowledged, hasSparedMember } = model;
    return {
      violation,
      epochs: latest.epoch,
      moves: this.#listIndex,
      acknowledged,
      hasSparedMember,
    };
  }

  #event(): void {
    const model = this.#model;
    const random = this.#random;
    const one = random.between(0, NODES - 1);
    switch (this.#rates.pickKind()) {
      case 'request':
        if (random.chance(0.35)) model.write(one, random.chance(this.#deleteRate));
        else model.read(one);
        break;
      case 'fallback':
        model.writeAsFallback(one);
        break;
      case 'take':
        this.#adoptTopology();
        break;
      case 'gossip':
        for (let from = 0; from < NODES; from++) {
          model.heartbeat(from, random.u32() | random.u32());
        }
        break;
      case 'propose':
        model.propose(one, this.#change());
        break;
      case 'handOver':
        model.handOver(this.#memberOf(model.latest.owners), this.#memberOf(model.latest.next));
        break;
      case 'compare':
        model.compare(one, this.#memberOf(model.latest.writers));
        break;
      case 'purge':
        if (!model.isPurging || random.chance(0.02)) model.beginPurge(one);
        else model.continuePurge(one);
        break;
      case 'drop':
        model.drop(one, this.#memberOf(model.latest.readers));
        break;
      case 'timeOut':
        model.timeOut(one);
        break;
      case 'restart':
        model.restart(one);
        break;
      case 'deliver':
        this.#deliver();
    }
  }

  #memberOf(set: NodeSet): number {
    let rest = set;
    for (let skipped = this.#random.between(0, sizeOf(set) - 1); skipped > 0; skipped--) {
      rest &= rest - 1;
    }
    return 31 - Math.clz32(rest & -rest);
  }

  /** A lagging node adopts either the latest topology or the next one in sequence. */
  #adoptTopology(): void {
    const { topologies, latest, nodes } = this.#model;
    let behind = 0;
    for (const { bit, topology } of nodes) if (topology !== latest) behind |= bit;
    behind &= ~latest.lost;
    if (latest.away && this.#random.chance(0.9)) behind &= ~latest.away;
    if (behind === 0) return;
    const index = this.#memberOf(behind);
    // Epoch 1 is at index 0, so this is the topology after the node's current one.
    const following = topologies[(nodes[index] as (typeof nodes)[number]).topology.epoch];
    this.#model.adoptTopology(
      index,
      this.#random.chance(0.5) ? latest : (following as SlotTopology),
    );
  }

  #change(): Change {
    const random = this.#random;
    const { latest } = this.#model;
    const { lists, hasAway = false, hasLost = false } = this.#shape;
    const chance = random.unit();
    // Node 0 is declared lost, because the later lists do not contain it.
    if (hasLost && latest.lost === 0 && chance < 0.02) return { kind: 'lose', lost: 1 };
    if (chance < 0.02) return { kind: 'other slot' };
    const outage = hasAway ? this.#pickOutageStep() : undefined;
    if (outage !== undefined) return outage;
    if (isMoving(latest)) {
      return { kind: chance > 1 - this.#cancelRate ? 'cancel' : 'advance' };
    }
    if (latest.owners === lists[this.#listIndex + 1]) this.#listIndex += 1;
    const next = lists[this.#listIndex + 1];
    return next === undefined ? { kind: 'other slot' } : { kind: 'plan', next };
  }

  /** Marks a member when the slot has switched, cancels the plan, and lets the member return. */
  #pickOutageStep(): Change | undefined {
    const random = this.#random;
    const { latest } = this.#model;
    const hasSwitched = latest.isOriginal === true && latest.stage >= SWITCHING;
    if (!latest.away) {
      if (!hasSwitched || random.chance(0.95)) return undefined;
      return { kind: 'mark', away: 1 << this.#memberOf(latest.owners | latest.next) };
    }
    if (random.chance(isMoving(latest) ? 0.01 : 0.1)) return { kind: 'mark', away: 0 };
    if (!isMoving(latest)) return { kind: 'other slot' };
    return latest.isOriginal ? { kind: 'cancel' } : undefined;
  }

  /** Delivers a random message. Copies are lost or duplicated more often than responses. */
  #deliver(): void {
    const { messages } = this.#model;
    if (messages.length === 0) return;
    const random = this.#random;
    const index = random.between(0, messages.length - 1);
    const message = messages[index] as (typeof messages)[number];
    const isCopy = message.kind === 'store';
    const isLost = random.chance(isCopy ? this.#lossRate : 0.03);
    if (isLost || !isCopy || !random.chance(this.#repeatRate)) {
      messages[index] = messages[messages.length - 1] as (typeof messages)[number];
      messages.pop();
    }
    if (!isLost) this.#model.deliver(message);
  }
}
