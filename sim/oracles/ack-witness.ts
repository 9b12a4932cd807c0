// Checks acknowledgements on the disks of all nodes at the moment a client gets its `ok`,
// independently of what the nodes report.
//
//   O5   dishonest: W nodes have the write durably, or a write that replaced it; while its slot
//        moves, W on each side. So has each
//        primary in the receipt, and at least one primary, unless a fallback coordinator made the
//        write (write-quorum.ts).
//   O6   unaccounted: each fallback in the receipt keeps its copy with a hint (hint-ledger.ts).
//
// Reading all disks costs as much as a hundred writes. So only some acknowledgements are checked,
// more often those that name fallbacks or arrive during a flush.

import type { WriteReceipt } from '../../src/protocol/request.ts';
import type { PlacedTopology } from '../../src/topology/topology.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knows } from '../cluster/disk-image.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { DiskInspector } from './disk-inspector.ts';
import type { HintLedger } from './hint-ledger.ts';
import type { History, WriteRecord } from './history.ts';
import { holdersIn, writersIn } from './topology-history.ts';

/** W of both keyspaces. */
const W = 2;
const RARE_CASE_CHANCE = 0.3;
/** Writes that are acknowledged within this time after a flush count as writes during it. */
const AFTER_FLUSH_MS = 50;

/** An acknowledged write, with the names of the nodes in its receipt. */
interface Acknowledged {
  readonly write: WriteRecord;
  readonly counted: readonly string[];
  readonly fallbacks: readonly string[];
  readonly epoch: number;
}

export interface WitnessParts {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly random: SimRandom;
  readonly inspector: DiskInspector;
  readonly ledger: HintLedger;
}

export class AckWitness {
  readonly #parts: WitnessParts;
  readonly #inspectionChance: number;
  readonly #checks: Promise<void>[] = [];

  constructor(parts: WitnessParts, inspectionChance: number) {
    this.#parts = parts;
    this.#inspectionChance = inspectionChance;
  }

  /**
   * To be called synchronously when the acknowledgement arrives, since the receipt may still grow.
   */
  check(write: WriteRecord, receipt: WriteReceipt): void {
    const { cluster, ledger, random } = this.#parts;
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

  /** Resolves when all checks are done. */
  async finish(): Promise<void> {
    await Promise.all(this.#checks);
  }

  #isDuringFlush({ keyspace }: WriteRecord): boolean {
    const { world, history } = this.#parts;
    return history.flushes.some((flush) => {
      return flush.keyspace === keyspace && world.nowMs <= flush.lastMs + AFTER_FLUSH_MS;
    });
  }

  async #checkDisks(acknowledged: Acknowledged): Promise<void> {
    const { history, ledger, inspector } = this.#parts;
    const debts = ledger.open();
    try {
      const disks = await inspector.inspectAll();
      history.inspections += 1;
      history.violations.push(...this.#findings(acknowledged, disks));
      ledger.check(debts, disks);
    } catch (error) {
      history.violations.push(`unreadable: a power cut would leave a disk with ${error}`);
    }
  }

  #findings(
    { write, counted, fallbacks, epoch }: Acknowledged,
    disks: ReadonlyMap<string, DiskImage>,
  ): string[] {
    const { cluster, history } = this.#parts;
    const { keyspace, key, value, dot, startMs } = write;
    if (dot === undefined) return [];
    const name = `${keyspace}/${key}`;
    const writer = cluster.writerOf(dot);
    // A node may drop its damaged slots while its confirmation is on its way.
    const hasDropped = (node: string) => {
      return counted.includes(node) && (history.droppedMs.get(node) ?? -1) >= startMs;
    };
    // Somebody may have joined while the disks were read.
    const held = [...disks].flatMap(([node, disk]) => {
      // A flush beside the write may have removed the copy of a fallback since.
      const isFlushed = fallbacks.includes(node) && disk.hasFlushed(keyspace, dot);
      return knows(disk, name, dot) || hasDropped(node) || isFlushed ? [node] : [];
    });
    const liars = counted.filter((node) => !fallbacks.includes(node) && !held.includes(node));
    const mayBeBy = (topology: PlacedTopology) => {
      const holders = holdersIn(topology, name);
      return holders.some((node) => held.includes(node)) || !holders.includes(writer);
    };
    // While the slot moves, W copies on each side.
    const isEnough = (topology: PlacedTopology) => {
      return writersIn(topology, name).every((side) => {
        const counts = (node: string) =>
          side.includes(node) || !holdersIn(topology, name).includes(node);
        return held.filter(counts).length >= W;
      });
    };
    // The coordinator may have taken another topology meanwhile.
    const topologies = cluster.chronicle.during(writer, startMs, epoch);
    const isHonest = topologies.some((each) => mayBeBy(each) && isEnough(each));
    if (isHonest && liars.length === 0) return [];
    const what = `${name} = ${value ?? 'a delete'} was acknowledged by [${counted}]`;
    return [`dishonest: ${what} while [${held}] had it durably`];
  }
}
