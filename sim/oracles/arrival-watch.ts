// O14, not handed over: when reads of a slot switch to its new primaries, those primaries have
// every write that was acknowledged earlier. Reads contact only a quorum of the new primaries from
// then on, so each write must be durable on enough of them to intersect every read quorum.
//
// O17, two steps apart: a slot advances to its next migration stage only after all nodes with slots
// have adopted the previous stage. Quorums of adjacent stages intersect, but quorums of stages
// further apart may not. A node without slots coordinates no requests.
//
// Both invariants are checked for the slots of all written keys, at the moment when the first node
// adopts a topology.

import type { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import { FILLING } from '../../src/cluster/topology/topology.ts';
import { majority } from '../../src/dynamo/protocol/consistency-level.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knowsOrMarks, slotAtOf } from '../cluster/disk-image.ts';
import type { DiskInspector } from './disk-inspector.ts';
import type { History, WriteRecord } from './history.ts';
import { readSetsOf, replicasOf } from './topology-history.ts';

export interface ArrivalWatchDependencies {
  readonly cluster: SimCluster;
  readonly history: History;
  readonly inspector: DiskInspector;
  /** Returns whether no disk has been corrupted or replaced so far. */
  readonly areDisksIntact: () => boolean;
}

export class ArrivalWatch {
  readonly #dependencies: ArrivalWatchDependencies;
  readonly #checks: Promise<void>[] = [];
  #epoch = 1;

  constructor(parts: ArrivalWatchDependencies) {
    this.#dependencies = parts;
  }

  /**
   * Checks the migration invariants O14 and O17. Must be called whenever a node adopts a topology.
   */
  handleTopologyChange(): void {
    const { cluster, history, areDisksIntact } = this.#dependencies;
    const { topology } = cluster;
    if (topology.epoch === this.#epoch) return;
    const [before] = cluster.topologyHistory.between(this.#epoch, this.#epoch);
    this.#epoch = topology.epoch;
    if (before === undefined || !areDisksIntact()) return;
    this.#compareNodes();
    const arriving = history.writes.filter((write) => {
      const { keyspace, slot } = slotAtOf(nameOf(write));
      const isRead =
        before.stageOf(keyspace, slot) <= FILLING && topology.stageOf(keyspace, slot) > FILLING;
      return isRead && write.outcome === 'ok' && !write.isSloppy && !history.mayBeFlushed(write);
    });
    if (arriving.length > 0) this.#checks.push(this.#check(arriving));
  }

  #compareNodes(): void {
    const { cluster, history } = this.#dependencies;
    const names = new Set(history.writes.map(nameOf));
    const latest = cluster.topology.epoch;
    for (const node of cluster.names) {
      const epoch = cluster.node(node)?.topology.epoch ?? latest;
      const passed = cluster.topologyHistory.between(epoch, latest);
      if (!passed.some((each) => hasSlots(each, node))) continue;
      for (const name of names) {
        if (isWithinOneStep(passed, name)) continue;
        const what = `${name} in epochs ${epoch} and ${latest}`;
        history.violations.push(`two steps apart: running nodes route ${what}`);
        return;
      }
    }
  }

  /** Resolves when all checks of the migration invariants have finished. */
  async finish(): Promise<void> {
    await Promise.all(this.#checks);
  }

  async #check(writes: readonly WriteRecord[]): Promise<void> {
    const { cluster, history, inspector } = this.#dependencies;
    const { topology } = cluster;
    const disks = await inspector.inspectAll();
    for (const write of writes) {
      const name = nameOf(write);
      const [readers = []] = readSetsOf(topology, name);
      const { dot } = write;
      if (dot === undefined) continue;
      const have = readers.filter((node) => knowsOrMarks(disks.get(node) as DiskImage, name, dot));
      // R is a majority in all simulated keyspaces, and N − R + 1 copies meet every read quorum.
      if (have.length > readers.length - majority(readers.length)) continue;
      const what = `${name} = ${write.value ?? 'a delete'}`;
      history.violations.push(
        `not handed over: of [${readers}], only [${have}] have ${what} in epoch ${topology.epoch}`,
      );
    }
  }
}

/**
 * Whether the key's slot takes at most one step in these consecutive topologies. A cancellation
 * waits for no node, so it may add a second step, but only back to the first stage.
 */
function isWithinOneStep(topologies: readonly PlacedTopology[], name: string): boolean {
  const stages = topologies.map((each) => describeStage(each, name));
  const steps = topologies.slice(1).filter((next, at) => {
    return stages[at + 1] !== stages[at] && !isCancellation(topologies[at] as PlacedTopology, next);
  });
  return steps.length <= 1 && new Set(stages).size <= 2;
}

function isCancellation(before: PlacedTopology, after: PlacedTopology): boolean {
  const { moving } = after.placement;
  return before.placement.moving?.isOriginal === true && moving !== undefined && !moving.isOriginal;
}

function hasSlots({ members, slotOwners }: PlacedTopology, node: string): boolean {
  return slotOwners.some((member) => members[member]?.name === node);
}

/**
 * Returns a string that identifies the migration stage: the nodes that serve reads of the key and
 * the nodes that must receive its writes.
 */
function describeStage(topology: PlacedTopology, name: string): string {
  return `${readSetsOf(topology, name)[0]} | ${replicasOf(topology, name).sort()}`;
}

function nameOf({ keyspace, key }: WriteRecord): string {
  return `${keyspace}/${key}`;
}
