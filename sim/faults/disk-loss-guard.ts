// Decides which disk or file may be destroyed now without losing an acknowledged write.
//
// Kvorum promises to survive the loss of N − max(R, W) disks of each preference list at a time: one
// of three. The next disk may be lost only when the node with the new disk has been rebuilt. So a
// disk may be destroyed only when enough other primaries have a durable copy of each acknowledged
// write, or of a write that replaced it:
//
//   lost         1 copy. The node knows that its disk is empty, and votes in no read until it has
//                been rebuilt.
//   old          N − R + 1 copies. At first the node does not know that its disk went back in time.
//                Until another node shows it, this node and one that the write has not reached yet
//                would form a read quorum.
//
// Bit rot may strike a file when all data of the node, acknowledged or not, is on other disks too.
// Its slots are dropped under the same condition (replication/repair/corruption-repair.ts):
//
//   rotten       1 copy. Damage is detected by checksums; if it keeps the node from starting, its
//                disk is replaced.
//   rotten-log   N − R + 1 copies. Rot in the last batch cannot be told from a torn write
//                (log-recovery.ts).
//
// No second disk is destroyed, and no bit flips, while a node has rot or is being rebuilt, or went
// down in that state. Two such nodes of three would count in reads when the third is away
// (quorum-requirement.ts), and a node that is being rebuilt and one with rot would wait for each
// other.
//
// A majority of the voters must keep their votes, which are on the same disks: without it no
// topology is decided until an operator names new ones (`kvorum recover`). That holds also for a
// topology that voters have accepted and nobody has taken yet.
//
// The guard reads what a power cut would leave on the disks at this moment, not what nodes report.
// The node has been down for longer than any request lasts, so every write that was acknowledged
// with its copy is in the history by then.

import { isBehind } from '../../src/causality/siblings.ts';
import { UNKNOWN_BIRTH } from '../../src/consensus/acceptor.ts';
import { quorumOf } from '../../src/consensus/proposer.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knows, objectOn } from '../cluster/disk-image.ts';
import type { DiskInspector } from '../oracles/disk-inspector.ts';
import type { History } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';

/** Copies that must remain on other primaries, for N = 3 and R = 2. */
const COPIES_LEFT_MIN = { lost: 1, old: 2, rotten: 1, 'rotten-log': 2 };

/**
 * How a disk is destroyed: replaced by an empty disk (`lost`) or an old copy (`old`), or a bit
 * flips.
 */
export type DiskFate = keyof typeof COPIES_LEFT_MIN;
/** By the names of the nodes. */
type Images = ReadonlyMap<string, DiskImage>;

/** Longer than a client waits for an answer. */
const CHECK_MS = 2_000;
const CHECKS_MAX = 4;

export interface DiskLoss {
  readonly name: string;
  readonly fate: DiskFate;
  /** Whether the time for faults has ended. */
  readonly isOver: () => boolean;
  readonly destroy: () => void;
  /**
   * Set when no client reads until all nodes are rebuilt: other nodes may then be rebuilding as
   * well.
   */
  readonly isCalm?: true;
}

export interface GuardParts {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly inspector: DiskInspector;
}

export class DiskLossGuard {
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #inspector: DiskInspector;
  /**
   * Names of nodes whose disks were damaged or that were being rebuilt, and that were not seen
   * complete since.
   */
  readonly #incomplete = new Set<string>();
  /** By name: see History.forgetful(). */
  readonly #forgetful = new Map<string, number>();
  #lastTurn: Promise<unknown> = Promise.resolve();

  constructor({ world, cluster, history, inspector }: GuardParts) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#inspector = inspector;
    history.forgetful = () => this.#forgetfulById();
  }

  #forgetfulById(): ReadonlyMap<string, number> {
    for (const name of this.#forgetful.keys()) {
      if (isSound(this.#cluster, this.#world, name)) this.#forgetful.delete(name);
    }
    return new Map([...this.#forgetful].map(([name, ms]) => [this.#cluster.idOf(name), ms]));
  }

  /**
   * Calls `destroy` as soon as enough other disks have the data of the node, which is down. Checks
   * a few times and returns whether `destroy` was called.
   */
  async destroyWhenRedundant(loss: DiskLoss): Promise<boolean> {
    for (let check = 0; check < CHECKS_MAX; check++) {
      await this.#world.sleep(CHECK_MS);
      if (await this.#checkInTurn(loss)) return true;
    }
    return false;
  }

  /** The same for one file of the node, up or down. Checks once. */
  destroyIfRedundant(loss: DiskLoss): Promise<boolean> {
    return this.#checkInTurn(loss);
  }

  /** Checks run one after the other, so that none counts a copy that another one destroys. */
  #checkInTurn(loss: DiskLoss): Promise<boolean> {
    const turn = this.#lastTurn.then(() => this.#check(loss));
    this.#lastTurn = turn;
    return turn;
  }

  async #check({ name, fate, isOver, destroy, isCalm }: DiskLoss): Promise<boolean> {
    const isRebuilt = this.#isAnotherIncomplete(name) || this.#isAnyRebuilding();
    if (isOver() || (isRebuilt && isCalm !== true)) return false;
    const isReplaced = fate === 'lost' || fate === 'old';
    const copiesMin = COPIES_LEFT_MIN[fate];
    const images = await this.#inspector.inspectAll();
    const isRedundant = isReplaced
      ? this.#hasCopiesOfAcknowledged(images, name, copiesMin, isCalm)
      : this.#hasCopiesOfAll(images, name, copiesMin);
    if (!isRedundant || !this.#canDecideWithout(images, name) || isOver()) return false;
    this.#incomplete.add(name);
    // With more copies left, each write quorum has one of them. Rot makes the node forget later.
    if (fate === 'lost') this.#forgetful.set(name, this.#world.nowMs);
    else if (fate === 'rotten') this.#forgetful.set(name, Number.POSITIVE_INFINITY);
    if (fate === 'lost') this.#inspector.forget(name);
    // The node may drop the slots of damaged files, and an old copy may contain such damage.
    else this.#inspector.spoil(name);
    destroy();
    return true;
  }

  /** To be called when a node stops while it is being rebuilt. */
  noteRebuilding(name: string): void {
    if (this.#cluster.isRead(name)) this.#incomplete.add(name);
  }

  /** To be called when a node drops what it cannot read. A failing read may be the reason, too. */
  noteDamaged(name: string): void {
    this.#incomplete.add(name);
    this.#inspector.spoil(name);
    this.#history.droppedMs.set(name, this.#world.nowMs);
  }

  /**
   * Such a node needs the data that rot would hide from it, and rot is repaired only from complete
   * nodes. A node that has joined and gets its first slots is not needed by anybody yet.
   */
  #isAnyRebuilding(): boolean {
    const cluster = this.#cluster;
    return cluster.names.some((name) => cluster.slotsRebuilding(name) && cluster.isRead(name));
  }

  #isAnotherIncomplete(lost: string): boolean {
    for (const name of this.#incomplete) {
      if (!isSound(this.#cluster, this.#world, name)) continue;
      this.#incomplete.delete(name);
      this.#inspector.mend(name);
    }
    return [...this.#incomplete].some((name) => name !== lost);
  }

  #canDecideWithout(images: Images, lost: string): boolean {
    const { topology } = this.#cluster;
    const open = [...images.values()].flatMap(({ accepted }) => {
      return accepted !== undefined && accepted.epoch > topology.epoch ? [accepted] : [];
    });
    return [topology, ...open].every(({ members, voters }) => {
      const left = voters.filter(({ member, birth }) => {
        const name = members[member]?.name as string;
        return birth === UNKNOWN_BIRTH || (name !== lost && images.get(name)?.birth === birth);
      });
      return left.length >= quorumOf(voters);
    });
  }

  #hasCopiesOfAcknowledged(images: Images, lost: string, copiesMin: number, isCalm = false) {
    const acknowledged = this.#history.writes.filter((write) => write.outcome === 'ok');
    return acknowledged.every(({ keyspace, key, dot }) => {
      const name = `${keyspace}/${key}`;
      // Only nodes that lag read the other side. After a cancelled plan it may never have filled.
      const sides = this.#othersThan(lost, name).slice(0, isCalm ? 1 : 2);
      return sides.every((others) => {
        const left = others.filter((holder) => {
          return dot !== undefined && knows(images.get(holder) as DiskImage, name, dot);
        });
        return left.length >= copiesMin;
      });
    });
  }

  /** Whether `copiesMin` other primaries know everything that the node has. */
  #hasCopiesOfAll(images: Images, spoiled: string, copiesMin: number): boolean {
    const own = images.get(spoiled) as DiskImage;
    return [...own.objects].every(([name, object]) => {
      return this.#othersThan(spoiled, name).every((others) => {
        const equals = others.filter((holder) => {
          return !isBehind(objectOn(images.get(holder) as DiskImage, name), object);
        });
        return equals.length >= copiesMin;
      });
    });
  }

  /** The other nodes that may be read, or could be if they were up. */
  #othersThan(name: string, key: string): string[][] {
    const { names } = this.#cluster;
    return this.#cluster.readers(key).map((readers) => {
      return readers.filter((reader) => reader !== name && names.includes(reader));
    });
  }
}

/** Whether the node is up and complete, and its disk has no damage. */
export function isSound(cluster: SimCluster, world: SimWorld, name: string): boolean {
  const metrics = cluster.node(name)?.metrics();
  if (metrics === undefined || world.node(name).directory.rottenNames().length > 0) return false;
  return metrics.slotsRebuilding === 0 && metrics.engine.damaged.length === 0;
}
