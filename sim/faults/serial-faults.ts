// Injects faults one at a time, for short runs: nodes crash, freeze and lose their disks, the
// network partitions and clocks jump. Each fault except a clock jump ends before the next begins.

import type { SimCluster } from '../cluster/cluster.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { FaultCounts } from './faults.ts';

const FAULTS = [
  'lost disk',
  'crash',
  'power cut',
  'pause',
  'isolated',
  'cut off',
  'clock',
] as const;
const JUMP_MS = 50_000;

export interface SerialFaultDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly random: SimRandom;
  readonly mayLoseDisks: boolean;
  /** Awaited before a single node crashes, so that the crash can interrupt a chosen command. */
  readonly beforeCrash?: (name: string) => Promise<void>;
  /** Called when all nodes have restarted after a cluster-wide power cut. */
  readonly afterPowerCut?: () => Promise<void>;
}

export class SerialFaults {
  readonly counts: FaultCounts = {
    ...{ powerCuts: 0, crashes: 0, disksLost: 0, disksRestored: 0 },
    ...{ disksSpared: 0, bitsRotten: 0, disksRotten: 0 },
  };
  readonly #dependencies: SerialFaultDependencies;

  constructor(parts: SerialFaultDependencies) {
    this.#dependencies = parts;
  }

  /** Injects faults for `ms` of virtual time, and resolves when the last fault has ended. */
  async injectFor(ms: number): Promise<void> {
    const { cluster, world, random } = this.#dependencies;
    const endMs = world.nowMs + ms;
    while (world.nowMs < endMs) {
      await world.sleep(random.between(300, 2_000));
      await this.#fail(random.shuffle(cluster.names));
    }
  }

  async #fail(names: readonly string[]): Promise<void> {
    const { cluster, world, random, mayLoseDisks } = this.#dependencies;
    const [name, other] = names as [string, string];
    const wait = (msMax: number) => world.sleep(random.between(10, msMax));
    const machine = world.node(name);
    const fault = random.pick(mayLoseDisks ? FAULTS : FAULTS.slice(1));
    switch (fault) {
      case 'clock':
        machine.quartz.setSkew(random.between(-JUMP_MS, JUMP_MS));
        return;
      case 'pause':
        machine.pause();
        await wait(4_000);
        machine.resume();
        return;
      case 'isolated':
        world.network.isolate(name);
        await wait(6_000);
        world.network.rejoin(name);
        return;
      case 'cut off':
        world.network.partition([name], [other]);
        await wait(2_500);
        world.network.healAll();
        return;
    }
    // A disk may be lost only if two of the three copies remain intact.
    const mayLoseDisk = cluster.isRebuilt() && cluster.running().length === names.length;
    if (fault === 'lost disk' && !mayLoseDisk) return;
    const lost = fault === 'power cut' ? names : [name];
    if (fault !== 'power cut') await this.#dependencies.beforeCrash?.(name);
    for (const each of lost) cluster.crash(each);
    this.counts.crashes += lost.length;
    if (fault === 'power cut') this.counts.powerCuts += 1;
    if (fault === 'lost disk') {
      machine.wipeDisk();
      this.counts.disksLost += 1;
    }
    await wait(1_500);
    for (const each of lost) await this.start(each);
    if (fault === 'power cut') await this.#dependencies.afterPowerCut?.();
  }

  /** Starts a node, unless it is already up or has left the cluster. */
  async start(name: string): Promise<void> {
    const { cluster, world } = this.#dependencies;
    const isWanted = cluster.names.includes(name) && !world.node(name).isUp;
    if (isWanted && !(await cluster.start(name)))
      throw new Error(`${name} failed to start from its disk`);
  }
}
