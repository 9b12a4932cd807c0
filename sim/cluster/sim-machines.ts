// The machine provider of a simulated cluster. It starts and stops one node at a time, as the
// autoscaler demands.

import type { Machines, MachineTarget } from '../../src/cluster/node/control/scaling/machines.ts';
import type { SimCluster } from './cluster.ts';

export class SimMachines implements Machines {
  /** The successive targets of the autoscaler. */
  readonly wanted: number[] = [];
  readonly problem = undefined;
  readonly #findCluster: () => SimCluster;
  #isChanging = false;

  /** The cluster is created later, because its options contain the provider. */
  constructor(findCluster: () => SimCluster) {
    this.#findCluster = findCluster;
  }

  /** Returns the targets at which growing has turned into shrinking, or the reverse. */
  listReversals(): number[] {
    return this.wanted.filter((count, at, all) => {
      return (count - (all[at - 1] ?? count)) * ((all[at + 1] ?? count) - count) < 0;
    });
  }

  chooseLeaver(members: readonly string[]): string | undefined {
    return members.at(-1);
  }

  reconcile(target: MachineTarget | undefined): void {
    if (target === undefined) return;
    if (this.wanted.at(-1) !== target.nodes) this.wanted.push(target.nodes);
    if (this.#isChanging) return;
    const cluster = this.#findCluster();
    const gone = target.gone.find((name) => cluster.names.includes(name));
    if (target.nodes > target.present.length) {
      void this.#awaitChange(cluster.join(`n${cluster.allMembers().length + 1}`));
    } else if (gone !== undefined) {
      const node = cluster.node(gone);
      cluster.dismiss(gone);
      void this.#awaitChange(cluster.stop(gone, node));
    }
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  async #awaitChange(change: Promise<boolean>): Promise<void> {
    this.#isChanging = true;
    await change;
    this.#isChanging = false;
  }
}
