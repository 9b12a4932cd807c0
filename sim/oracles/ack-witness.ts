// Checks acknowledgements on the disks of all nodes at the moment a client gets its `ok`,
// independently of what the nodes report.
//
// - O5, dishonest: W nodes durably store the write or a write that replaced it; during a slot
//   migration, W nodes of each replica set do. Every primary in the receipt stores it, and so does
//   at least one primary unless a fallback coordinated the write (write-quorum.ts).
// - O6, unaccounted: each fallback in the receipt keeps its copy together with a hint
//   (hint-ledger.ts).
//
// Reading all disks costs as much as a hundred writes. So only some acknowledgements are checked,
// more often those that name fallbacks or arrive during a flush.

import type { PlacedTopology } from '../../src/cluster/topology/placed-topology.ts';
import { LOG } from '../../src/dynamo/causality/position.ts';
import { majority } from '../../src/dynamo/protocol/consistency-level.ts';
import type { WriteReceipt } from '../../src/dynamo/protocol/request.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knowsOrMarks } from '../cluster/disk-image.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { DiskInspector } from './disk-inspector.ts';
import type { HintLedger } from './hint-ledger.ts';
import type { History, WriteRecord } from './history.ts';
import { replicasOf, writeSetsOf } from './topology-history.ts';

const RARE_CASE_CHANCE = 0.3;
/**
 * Writes that are acknowledged within this time after a flush count as concurrent with the flush.
 */
const AFTER_FLUSH_MS = 50;

/** An acknowledged write, with the names of the nodes in its receipt. */
interface Acknowledged {
  readonly write: WriteRecord;
  readonly counted: readonly string[];
  readonly fallbacks: readonly string[];
  readonly epoch: number;
}

export interface AckWitnessDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly random: SimRandom;
  readonly inspector: DiskInspector;
  readonly ledger: HintLedger;
}

export class AckWitness {
  readonly #dependencies: AckWitnessDependencies;
  readonly #inspectionChance: number;
  readonly #checks: Promise<void>[] = [];

  constructor(parts: AckWitnessDependencies, inspectionChance: number) {
    this.#dependencies = parts;
    this.#inspectionChance = inspectionChance;
  }

  /**
   * Checks an acknowledgement. Must be called synchronously when it arrives, because nodes may
   * still be added to the receipt.
   */
  check(write: WriteRecord, receipt: WriteReceipt): void {
    const { cluster, ledger, random } = this.#dependencies;
    const { epoch } = receipt;
    const [counted, fallbacks] = [receipt.nodes, receipt.fallbacks].map((ids) => {
      return ids.map((id) => cluster.nameOf(id));
    }) as [string[], string[]];
    const { dot } = write;
    const name = `${write.keyspace}/${write.key}`;
    if (fallbacks.length > 0 && dot !== undefined) {
      const lacking = cluster.holders(name).filter((holder) => !counted.includes(holder));
      ledger.add({ write, name, dot, fallbacks, lacking, epoch });
    }
    const isRareCase = this.#isDuringFlush(write) || fallbacks.length > 0;
    if (!random.chance(isRareCase ? RARE_CASE_CHANCE : this.#inspectionChance)) return;
    this.#checks.push(this.#checkDisks({ write, counted, fallbacks, epoch }));
  }

  /** Resolves when all acknowledgement checks have finished. */
  async finish(): Promise<void> {
    await Promise.all(this.#checks);
  }

  #isDuringFlush({ keyspace }: WriteRecord): boolean {
    const { world, history } = this.#dependencies;
    return history.flushes.some((flush) => {
      return flush.keyspace === keyspace && world.nowMs <= flush.lastMs + AFTER_FLUSH_MS;
    });
  }

  async #checkDisks(acknowledged: Acknowledged): Promise<void> {
    const { history, ledger, inspector } = this.#dependencies;
    const debts = ledger.open();
    try {
      const disks = await inspector.inspectAll();
      history.inspections += 1;
      history.violations.push(...this.#findings(acknowledged, disks));
      ledger.check(debts, disks);
    } catch (error) {
      history.violations.push(
        `unreadable: a power cut would leave a disk that fails with ${error}`,
      );
    }
  }

  #findings(
    { write, counted, fallbacks, epoch }: Acknowledged,
    disks: ReadonlyMap<string, DiskImage>,
  ): string[] {
    const { cluster, history } = this.#dependencies;
    const { keyspace, key, value, dot, startMs } = write;
    if (dot === undefined) return [];
    const name = `${keyspace}/${key}`;
    const writer = dot.actor === LOG ? undefined : cluster.writerOf(dot);
    // A node may drop its corrupt slots while its acknowledgement is in flight.
    const hasDropped = (node: string) => {
      return counted.includes(node) && (history.droppedMs.get(node) ?? -1) >= startMs;
    };
    // A node may have joined while the disks were being read.
    const held = [...disks].flatMap(([node, disk]) => {
      // A concurrent flush may have removed a fallback's copy in the meantime.
      const isFlushed = fallbacks.includes(node) && disk.hasFlushed(keyspace, dot);
      return knowsOrMarks(disk, name, dot) || hasDropped(node) || isFlushed ? [node] : [];
    });
    const falselyCounted = counted.filter(
      (node) => !fallbacks.includes(node) && !held.includes(node),
    );
    const hasRequiredPrimary = (topology: PlacedTopology) => {
      const holders = replicasOf(topology, name);
      const isByFallback = writer !== undefined && !holders.includes(writer);
      return holders.some((node) => held.includes(node)) || isByFallback;
    };
    // During a slot migration, each replica set needs W copies, which is always a majority.
    const isEnough = (topology: PlacedTopology) => {
      return writeSetsOf(topology, name).every((side) => {
        const counts = (node: string) =>
          side.includes(node) || !replicasOf(topology, name).includes(node);
        return held.filter(counts).length >= majority(side.length);
      });
    };
    // The coordinator may have adopted a newer topology during the write.
    const topologies =
      writer === undefined
        ? cluster.topologyHistory.between(epoch, cluster.topology.epoch)
        : cluster.topologyHistory.during(writer, startMs, epoch);
    const isHonest = topologies.some((each) => hasRequiredPrimary(each) && isEnough(each));
    if (isHonest && falselyCounted.length === 0) return [];
    const what = `${name} = ${value ?? 'a delete'} was acknowledged by [${counted}]`;
    return [`dishonest: ${what}, but only [${held}] had it durably`];
  }
}
