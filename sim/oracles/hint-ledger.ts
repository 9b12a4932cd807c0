// O6, unaccounted: a fallback that counted towards W in place of an absent primary keeps a copy of
// the write and a hint for that primary, both durable, until the primary has the write. This is
// checked at each inspection of the disks, for all such writes acknowledged by then.
//
// When the slot of a write migrates, its copies may go to nodes other than the absent primary, so
// the fallback's obligation (its debt) is cancelled.
//
// A receipt does not record which fallback replaced which primary, so the ledger compares counts:
// the number of fallbacks that have dropped their copy or hint must not exceed the number of absent
// primaries that have since received the write.

import type { Dot } from '../../src/dynamo/causality/dot.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knows } from '../cluster/disk-image.ts';
import type { History, WriteRecord } from './history.ts';
import { replicasOf } from './topology-history.ts';

interface Debt {
  readonly write: WriteRecord;
  readonly name: string;
  readonly dot: Dot;
  readonly fallbacks: readonly string[];
  /** Primaries that had not confirmed the write when it was acknowledged. */
  readonly lacking: readonly string[];
  /** The epoch in which the write was acknowledged. */
  readonly epoch: number;
}

type Images = ReadonlyMap<string, DiskImage>;

export class HintLedger {
  readonly #history: History;
  /**
   * Returns whether no disk has been corrupted or replaced so far. A fallback that lost its disk
   * has no obligations.
   */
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

  /**
   * Returns the hinted writes that fallbacks must still keep. Must be called at the same moment as
   * the disk images for check() are taken.
   */
  open(): readonly Debt[] {
    return this.#debts;
  }

  check(debts: readonly Debt[], images: Images): void {
    const isFinished = (debt: Debt) => {
      return isPaid(debt, images) || this.#history.mayBeFlushed(debt.write) || this.#hasMoved(debt);
    };
    const unpaid = this.#areDisksIntact() ? debts.filter((debt) => !isFinished(debt)) : [];
    const forgotten = unpaid.filter((debt) => isForgotten(debt, images));
    for (const { name, write, fallbacks } of forgotten) {
      const what = `${name} = ${write.value ?? 'a delete'}`;
      const why = 'but kept no hint and copy for a primary that is missing it';
      this.#history.violations.push(`unaccounted: [${fallbacks}] counted for ${what}, ${why}`);
    }
    const done = new Set(
      debts.filter((debt) => !unpaid.includes(debt) || forgotten.includes(debt)),
    );
    this.#debts = this.#debts.filter((debt) => !done.has(debt));
  }

  #hasMoved({ epoch, name }: Debt): boolean {
    const { topologyHistory, topology } = this.#cluster;
    const lists = topologyHistory
      .between(epoch, topology.epoch)
      .map((each) => replicasOf(each, name));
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
