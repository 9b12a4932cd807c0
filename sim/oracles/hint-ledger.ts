// O6, unaccounted: a fallback that counted towards W in place of an absent primary keeps a copy of
// the write and a hint for that primary, both durable, until the primary has the write. This is
// checked at each inspection of the disks, for all such writes acknowledged by then.
//
// When the slot of a write moves, its copies may go to others than the absent primary, and the debt
// is struck off.
//
// A receipt does not say which fallback replaced which primary. So numbers are compared: no more
// fallbacks of a write may be without copy and hint than absent primaries have got the write since.

import type { Dot } from '../../src/causality/dot.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knows } from '../cluster/disk-image.ts';
import type { History, WriteRecord } from './history.ts';
import { holdersIn } from './topology-history.ts';

interface Debt {
  readonly write: WriteRecord;
  readonly name: string;
  readonly dot: Dot;
  readonly fallbacks: readonly string[];
  /** Primaries that had not confirmed the write when it was acknowledged. */
  readonly lacking: readonly string[];
  /** In which it was acknowledged. */
  readonly epoch: number;
}

type Images = ReadonlyMap<string, DiskImage>;

export class HintLedger {
  readonly #history: History;
  /** Whether no disk was damaged or replaced so far. A fallback that lost its disk owes nothing. */
  readonly #areDisksIntact: () => boolean;
  readonly #cluster: SimCluster;
  #debts: readonly Debt[] = [];

  constructor(cluster: SimCluster, history: History, areDisksIntact: () => boolean) {
    this.#cluster = cluster;
    this.#history = history;
    this.#areDisksIntact = areDisksIntact;
  }

  /** Records a write that was acknowledged with fallbacks. */
  add(debt: Debt): void {
    this.#debts = [...this.#debts, debt];
  }

  /** The open debts. To be read at the same moment as the disks that check() gets. */
  open(): readonly Debt[] {
    return this.#debts;
  }

  check(debts: readonly Debt[], images: Images): void {
    const isOver = (debt: Debt) => {
      return isPaid(debt, images) || this.#history.mayBeFlushed(debt.write) || this.#hasMoved(debt);
    };
    const unpaid = this.#areDisksIntact() ? debts.filter((debt) => !isOver(debt)) : [];
    const forgotten = unpaid.filter((debt) => isForgotten(debt, images));
    for (const { name, write, fallbacks } of forgotten) {
      const what = `${name} = ${write.value ?? 'a delete'}`;
      const why = 'and keeps no hint with a copy for whoever lacks it';
      this.#history.violations.push(`unaccounted: [${fallbacks}] counted for ${what}, ${why}`);
    }
    const done = new Set(
      debts.filter((debt) => !unpaid.includes(debt) || forgotten.includes(debt)),
    );
    this.#debts = this.#debts.filter((debt) => !done.has(debt));
  }

  #hasMoved({ epoch, name }: Debt): boolean {
    const { chronicle, topology } = this.#cluster;
    const lists = chronicle.between(epoch, topology.epoch).map((each) => holdersIn(each, name));
    return lists.some((list) => list.join() !== lists[0]?.join());
  }
}

function isPaid({ lacking, name, dot }: Debt, images: Images): boolean {
  return lacking.every((primary) => knows(images.get(primary)!, name, dot));
}

function isForgotten({ fallbacks, lacking, name, dot }: Debt, images: Images): boolean {
  const keeps = (node: string) => {
    const image = images.get(node)!;
    return image.hinted.has(name) && knows(image, name, dot);
  };
  const quit = fallbacks.filter((node) => !keeps(node));
  const reached = lacking.filter((primary) => knows(images.get(primary)!, name, dot));
  return quit.length > reached.length;
}
