// O14, not handed over: when a slot begins to be read from its next primaries, these have all that
// was acknowledged before. Nobody but a quorum of them is asked from then on, so enough of them
// must know each write, on their disks, for every quorum to meet it.
//
// O17, two steps apart: a slot takes its next step only after all nodes with slots have taken the
// one before. Requests of two neighbouring steps meet each other, those of others need not. A node
// without slots coordinates none.
//
// Both are checked for the slots of all written keys, at the moment in which the first node takes
// the topology.

import { FILLING, type PlacedTopology } from '../../src/topology/topology.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knows, slotAtOf } from '../cluster/disk-image.ts';
import type { DiskInspector } from './disk-inspector.ts';
import type { History, WriteRecord } from './history.ts';
import { holdersIn, readersIn } from './topology-history.ts';

/** N − R + 1 of both keyspaces. */
const COPIES_MIN = 2;

export interface ArrivalWatchParts {
  readonly cluster: SimCluster;
  readonly history: History;
  readonly inspector: DiskInspector;
  /** Whether no disk was damaged or replaced so far. */
  readonly areDisksIntact: () => boolean;
}

export class ArrivalWatch {
  readonly #parts: ArrivalWatchParts;
  readonly #checks: Promise<void>[] = [];
  #epoch = 1;

  constructor(parts: ArrivalWatchParts) {
    this.#parts = parts;
  }

  /** To be called whenever a node has taken a topology. */
  look(): void {
    const { cluster, history, areDisksIntact } = this.#parts;
    const { topology } = cluster;
    if (topology.epoch === this.#epoch) return;
    const [before] = cluster.chronicle.between(this.#epoch, this.#epoch);
    this.#epoch = topology.epoch;
    if (before === undefined || !areDisksIntact()) return;
    this.#compareNodes();
    const arriving = history.writes.filter((write) => {
      const { slot } = slotAtOf(nameOf(write));
      const isRead = before.stageOf(slot) <= FILLING && topology.stageOf(slot) > FILLING;
      return isRead && write.outcome === 'ok' && !write.isSloppy && !history.mayBeFlushed(write);
    });
    if (arriving.length > 0) this.#checks.push(this.#check(arriving));
  }

  #compareNodes(): void {
    const { cluster, history } = this.#parts;
    const names = new Set(history.writes.map(nameOf));
    const latest = cluster.topology.epoch;
    for (const node of cluster.names) {
      const epoch = cluster.node(node)?.topology.epoch ?? latest;
      const passed = cluster.chronicle.between(epoch, latest);
      if (!passed.some((each) => hasSlots(each, node))) continue;
      for (const name of names) {
        const steps = passed.map((each) => stepIn(each, name));
        const taken = steps.filter((step, place) => place > 0 && step !== steps[place - 1]);
        if (taken.length < 2) continue;
        const what = `${name} in epochs ${epoch} and ${latest}`;
        history.violations.push(`two steps apart: nodes have ${what}`);
        return;
      }
    }
  }

  /** Resolves when all checks are done. */
  async finish(): Promise<void> {
    await Promise.all(this.#checks);
  }

  async #check(writes: readonly WriteRecord[]): Promise<void> {
    const { cluster, history, inspector } = this.#parts;
    const { topology } = cluster;
    const disks = await inspector.inspectAll();
    for (const write of writes) {
      const name = nameOf(write);
      const [readers = []] = readersIn(topology, name);
      const { dot } = write;
      if (dot === undefined) continue;
      const have = readers.filter((node) => knows(disks.get(node) as DiskImage, name, dot));
      if (have.length >= COPIES_MIN) continue;
      const what = `${name} = ${write.value ?? 'a delete'}`;
      history.violations.push(
        `not handed over: of [${readers}], only [${have}] have ${what} in epoch ${topology.epoch}`,
      );
    }
  }
}

function hasSlots({ members, slotHolders }: PlacedTopology, node: string): boolean {
  return slotHolders.some((member) => members[member]?.name === node);
}

/** Who is asked for the key, and who must get its writes. */
function stepIn(topology: PlacedTopology, name: string): string {
  return `${readersIn(topology, name)[0]} | ${holdersIn(topology, name).sort()}`;
}

function nameOf({ keyspace, key }: WriteRecord): string {
  return `${keyspace}/${key}`;
}
