// Decides which disk or file may be destroyed now without losing an acknowledged write.
//
// Kvorum promises to survive the loss of N − max(R, W) disks of each preference list at a time: one
// of three. The next disk may be lost only when the node with the new disk has been rebuilt. So a
// disk may be destroyed only when enough other primaries have a durable copy of each acknowledged
// write, or of a write that replaced it:
//
// - lost: 1 copy. The node knows that its disk is empty, and does not count toward read quorums
//   until it has been rebuilt.
// - old: 1 copy, if every other node has recorded a later state of the disk. Whichever node is
//   reached first reveals the rollback, and the node is then rebuilt as if its disk was lost.
// - hidden: N − R + 1 copies. Until another node reveals the rollback, this node and a node that
//   the write has not reached could form a read quorum.
//
// Bit rot may be injected into a file when all of the node's data, acknowledged or not, is also on
// other disks. The node drops corrupt slots under the same condition
// (replication/repair/corruption-repair.ts):
//
// - rotten: 1 copy. Checksums detect the corruption; if it prevents startup, the disk is replaced.
// - rotten-log: N − R + 1 copies. Corruption in the last batch is indistinguishable from a torn
//   write (log-recovery.ts).
//
// No second disk is destroyed and no bit is flipped while a node is corrupt or rebuilding, or went
// down in that state. Two such nodes out of three would count toward read quorums when the third is
// down (quorum-requirement.ts), and a rebuilding node and a corrupt node would wait for each other.
//
// A majority of the voters must keep their votes, which are stored on the same disks. Without a
// majority, no topology can be decided until an operator names new voters (`kvorum recover`). This
// also applies to a topology that voters have accepted but no node has adopted yet. A node on an
// old copy loses its vote when any other node reveals the rollback, which may happen much later.
//
// The guard reads what a power cut would leave on the disks at this moment, not what nodes report.
// The node has been down for longer than any request lasts, so every write that was acknowledged
// with its copy is in the history by then.

import { UNKNOWN_DISK_ID } from '../../src/cluster/consensus/acceptor.ts';
import { quorumOf } from '../../src/cluster/consensus/proposer.ts';
import { isBehind } from '../../src/dynamo/causality/siblings.ts';
import { type DiskState, NO_DISK_STATE } from '../../src/dynamo/protocol/disk-state.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import { type DiskImage, knows, objectOn } from '../cluster/disk-image.ts';
import type { DiskInspector } from '../oracles/disk-inspector.ts';
import type { History } from '../oracles/history.ts';
import type { SimWorld } from '../world/sim-host.ts';

/** Copies that must remain on other primaries, for N = 3 and R = 2. */
const COPIES_LEFT_MIN = { lost: 1, old: 1, hidden: 2, rotten: 1, 'rotten-log': 2 };

/**
 * How a disk is destroyed: replaced by an empty disk (`lost`) or an old copy (`old`, `hidden`),
 * or a bit flips.
 */
export type DiskLossKind = keyof typeof COPIES_LEFT_MIN;
/** Maps node names to disk images. */
type Images = ReadonlyMap<string, DiskImage>;

/** Delay before each redundancy check. It is longer than a client's request timeout. */
const CHECK_MS = 2_000;
const CHECKS_MAX = 4;

export interface DiskLoss {
  readonly name: string;
  readonly fate: DiskLossKind;
  /** The state of the copy, for the fate `old`. */
  readonly returnsTo?: DiskState;
  /** Returns whether the fault injection phase has ended. */
  readonly isFinished: () => boolean;
  readonly destroy: () => void;
  /**
   * Set when no client reads until all nodes are rebuilt: other nodes may then be rebuilding as
   * well.
   */
  readonly isCalm?: true;
}

export interface GuardDependencies {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly inspector: DiskInspector;
  /**
   * Whether one disk acknowledges writes that are not in the history. A disk may then be replaced
   * only when all of its data is elsewhere.
   */
  readonly hasSingleCopies?: boolean;
}

export class DiskLossGuard {
  readonly #world: SimWorld;
  readonly #cluster: SimCluster;
  readonly #history: History;
  readonly #inspector: DiskInspector;
  readonly #hasSingleCopies: boolean;
  /** Names of nodes that were corrupt or rebuilding and have not been seen healthy since. */
  readonly #incomplete = new Set<string>();
  /**
   * Maps the name of a node that may have lost data to the time of the loss. See
   * History.forgetful().
   */
  readonly #dataLossTimes = new Map<string, number>();
  /** Names of nodes that run on an old copy, and have not been seen in touch with all members. */
  readonly #restored = new Set<string>();
  #lastCheck: Promise<unknown> = Promise.resolve();

  constructor({ world, cluster, history, inspector, hasSingleCopies = false }: GuardDependencies) {
    this.#world = world;
    this.#cluster = cluster;
    this.#history = history;
    this.#inspector = inspector;
    this.#hasSingleCopies = hasSingleCopies;
    history.forgetful = () => this.#forgetfulById();
  }

  #forgetfulById(): ReadonlyMap<string, number> {
    for (const name of this.#dataLossTimes.keys()) {
      if (isHealthy(this.#cluster, this.#world, name)) this.#dataLossTimes.delete(name);
    }
    return new Map([...this.#dataLossTimes].map(([name, ms]) => [this.#cluster.idOf(name), ms]));
  }

  /**
   * Calls `destroy` as soon as enough other disks have the data of the node, which is down. Checks
   * a few times and returns whether `destroy` was called.
   */
  async destroyWhenRedundant(loss: DiskLoss): Promise<boolean> {
    for (let check = 0; check < CHECKS_MAX; check++) {
      await this.#world.sleep(CHECK_MS);
      if (await this.#enqueueCheck(loss)) return true;
    }
    return false;
  }

  /**
   * Like destroyWhenRedundant(), but for one file of a running or stopped node, and with a single
   * check.
   */
  destroyIfRedundant(loss: DiskLoss): Promise<boolean> {
    return this.#enqueueCheck(loss);
  }

  /** Runs checks serially, so that no check counts a copy that another check destroys. */
  #enqueueCheck(loss: DiskLoss): Promise<boolean> {
    const check = this.#lastCheck.then(() => this.#check(loss));
    this.#lastCheck = check;
    return check;
  }

  async #check(loss: DiskLoss): Promise<boolean> {
    const { name, fate, isFinished, destroy, isCalm, returnsTo } = loss;
    const isRebuilt = this.#isAnotherIncomplete(name) || this.#isAnyRebuilding();
    if (isFinished() || (isRebuilt && isCalm !== true)) return false;
    const isReplaced = fate === 'lost' || fate === 'old' || fate === 'hidden';
    const { configured, layouts } = this.#cluster.topology;
    const keyspaces = [configured, ...layouts.map((layout) => layout.keyspaces)].flat();
    // With five copies, it takes three to meet every read quorum.
    const isWide = COPIES_LEFT_MIN[fate] > 1 && keyspaces.some(({ n }) => n > 4);
    const copiesMin = COPIES_LEFT_MIN[fate] + Number(isWide);
    const images = await this.#inspector.inspectAll();
    // The last batch may hold an entry whose write is acknowledged, but in none of the objects.
    if (fate === 'rotten-log' && images.get(name)?.logged.size !== 0) return false;
    const isRedundant =
      isReplaced && !this.#hasSingleCopies
        ? this.#hasCopiesOfAcknowledged(images, name, copiesMin, isCalm)
        : this.#hasCopiesOfAll(images, name, copiesMin);
    if (!isRedundant || !this.#canDecideWithout(images, name) || isFinished()) return false;
    if (returnsTo !== undefined && !this.#haveAllSeenLater(images, name, returnsTo)) return false;
    this.#incomplete.add(name);
    if (fate === 'hidden') this.#restored.add(name);
    // The kinds of disk loss that are not recorded leave enough copies for every write quorum to
    // include a copy. A corrupt node loses its data at an unknown later time.
    if (fate === 'lost' || fate === 'old') this.#dataLossTimes.set(name, this.#world.nowMs);
    else if (fate === 'rotten') this.#dataLossTimes.set(name, Number.POSITIVE_INFINITY);
    if (fate === 'lost') this.#inspector.forget(name);
    // The node may drop the slots of corrupt files, and a restored backup may contain such files.
    else this.#inspector.markCorrupt(name);
    destroy();
    return true;
  }

  /** Records that a node stopped while it was being rebuilt. */
  noteRebuilding(name: string): void {
    if (this.#cluster.servesReads(name)) this.#incomplete.add(name);
  }

  /**
   * Records that a node dropped data that it could not read, because of corruption or a read error.
   */
  recordCorruption(name: string): void {
    this.#incomplete.add(name);
    this.#inspector.markCorrupt(name);
    this.#history.droppedMs.set(name, this.#world.nowMs);
  }

  /**
   * Returns whether a node that serves reads is rebuilding. A rebuilding node needs the data that
   * corruption would hide, and corruption is repaired only from complete nodes. A new member that
   * is receiving its first slots does not count, because no node depends on it yet.
   */
  #isAnyRebuilding(): boolean {
    const cluster = this.#cluster;
    return cluster.names.some((name) => cluster.slotsRebuilding(name) && cluster.servesReads(name));
  }

  #isAnotherIncomplete(lost: string): boolean {
    for (const name of this.#incomplete) {
      if (!isHealthy(this.#cluster, this.#world, name)) continue;
      this.#incomplete.delete(name);
      this.#inspector.markRepaired(name);
    }
    return [...this.#incomplete].some((name) => name !== lost);
  }

  /** Returns whether the disks of all other nodes record a later state of the node's disk. */
  #haveAllSeenLater(images: Images, restored: string, { run, sequence }: DiskState): boolean {
    return this.#cluster.names.every((name) => {
      const seen = images.get(name)?.peerStates.get(restored) ?? NO_DISK_STATE;
      return name === restored || (seen.run - run || seen.sequence - sequence) > 0;
    });
  }

  #canDecideWithout(images: Images, lost: string): boolean {
    const { topology } = this.#cluster;
    const open = [...images.values()].flatMap(({ accepted }) => {
      return accepted !== undefined && accepted.epoch > topology.epoch ? [accepted] : [];
    });
    return [topology, ...open].every(({ members, voters }) => {
      const left = voters.filter(({ member, birth }) => {
        const name = members[member]?.name as string;
        if (birth === UNKNOWN_DISK_ID) return true;
        return (
          name !== lost && !this.#mayLearnOfRollback(name) && images.get(name)?.birth === birth
        );
      });
      return left.length >= quorumOf(voters);
    });
  }

  #mayLearnOfRollback(name: string): boolean {
    if (!this.#restored.has(name)) return false;
    const metrics = this.#cluster.node(name)?.metrics();
    const isInTouch = metrics !== undefined && metrics.membersAlive === metrics.members;
    if (isInTouch && metrics.slotsRebuilding === 0) this.#restored.delete(name);
    return this.#restored.has(name);
  }

  #hasCopiesOfAcknowledged(images: Images, lost: string, copiesMin: number, isCalm = false) {
    const acknowledged = this.#history.writes.filter((write) => write.outcome === 'ok');
    return acknowledged.every(({ keyspace, key, dot }) => {
      const name = `${keyspace}/${key}`;
      // Only lagging nodes read from the other replica set of a migration. After a cancelled plan,
      // that set may never have received the data.
      const sides = this.#othersThan(lost, name).slice(0, isCalm ? 1 : 2);
      return sides.every((others) => {
        const left = others.filter((holder) => {
          return dot !== undefined && knows(images.get(holder) as DiskImage, name, dot);
        });
        return left.length >= copiesMin;
      });
    });
  }

  /** Returns whether `copiesMin` other primaries have all the data that the node has. */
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

  /**
   * Returns, for each replica set of the key, the other nodes that serve reads or would if they
   * were up.
   */
  #othersThan(name: string, key: string): string[][] {
    const { names } = this.#cluster;
    return this.#cluster.readers(key).map((readers) => {
      return readers.filter((reader) => reader !== name && names.includes(reader));
    });
  }
}

/**
 * Returns whether the node is up, fully rebuilt and free of disk corruption. A node that reaches no
 * other node may still have to learn that its disk was rolled back.
 */
export function isHealthy(cluster: SimCluster, world: SimWorld, name: string): boolean {
  const metrics = cluster.node(name)?.metrics();
  if (metrics === undefined || world.node(name).directory.corruptFileNames().length > 0)
    return false;
  if (metrics.membersAlive === 1 && metrics.members > 1) return false;
  return metrics.slotsRebuilding === 0 && metrics.engine.damaged.length === 0;
}
