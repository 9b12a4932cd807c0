// Injects the faults of one run: decides when each fault occurs, on which node, and when it ends.
// Only the kinds of faults that the profile enables occur.
//
// Only data that Kvorum must be able to lose is destroyed: bytes that no sync has confirmed, and
// disks and files that the disk-loss guard releases (disk-loss-guard.ts). So every lost write is a
// bug.

import type { DiskState } from '../../src/dynamo/protocol/disk-state.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { DiskInspector } from '../oracles/disk-inspector.ts';
import type { History } from '../oracles/history.ts';
import { type SimDirectory, SSD, THE_DIRECTORY } from '../world/sim-directory.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { LinkQuality } from '../world/sim-link.ts';
import type { SimRandom } from '../world/sim-random.ts';
import { isLogSegment, isStillThere, mayPreventStartup, pickBitToFlip } from './bit-rot.ts';
import type { DiskLoss, DiskLossGuard } from './disk-loss-guard.ts';
import type { FaultProfile } from './fault-profile.ts';
import { type MoveDependencies, Moves } from './moves.ts';
import { slowDownProcessors } from './slow-processors.ts';

/** Number of times that each fault occurred. */
export interface FaultCounts {
  powerCuts: number;
  crashes: number;
  disksLost: number;
  disksRestored: number;
  /** Number of planned disk replacements that the disk-loss guard did not allow. */
  disksSpared: number;
  /** Number of flipped bits. */
  bitsRotten: number;
  /** Number of disks that were replaced because a flipped bit prevented the node from starting. */
  disksRotten: number;
}

export interface FaultDependencies extends Pick<MoveDependencies, 'minimumLayout'> {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly lossGuard: DiskLossGuard;
  readonly inspector: DiskInspector;
  readonly history: History;
  readonly dataCenters: readonly string[] | undefined;
}

/**
 * Largest offset of a wall clock, in either direction. Two clocks may then differ by more than the
 * limit of hybrid-clock.ts.
 */
const SKEW_MS_MAX = 30_000;
const JUMP_MS_MAX = 60_000;
/** Chance that the disk of a node is inspected right before a crash and again after the restart. */
const CRASH_INSPECTION_CHANCE = 0.3;
/** Probability that a node crashes again during startup, which takes about `START_MS`. */
const START_CRASH_CHANCE = 0.3;
const START_MS = 5;

export class Faults {
  readonly counts: FaultCounts = {
    powerCuts: 0,
    crashes: 0,
    disksLost: 0,
    disksRestored: 0,
    disksSpared: 0,
    bitsRotten: 0,
    disksRotten: 0,
  };
  readonly moves: Moves;
  readonly #dependencies: FaultDependencies;
  readonly #faultProfile: FaultProfile;
  readonly #random: SimRandom;
  readonly #secondaryRandom: SimRandom;
  /** Names of nodes whose disk was inspected before their last crash. */
  readonly #inspectedBeforeCrash = new Set<string>();
  readonly #copies = new Map<string, DiskCopy>();
  /** Names of machines that are down while their disk is replaced. */
  readonly #inRepair = new Set<string>();
  /** Names of nodes whose disk was replaced by an empty one. */
  readonly wiped = new Set<string>();
  #isFinished = false;

  constructor(parts: FaultDependencies, faultProfile: FaultProfile) {
    this.#dependencies = parts;
    this.#faultProfile = faultProfile;
    this.#random = parts.world.random.fork('faults');
    this.#secondaryRandom = this.#random.fork('late');
    this.moves = new Moves({ ...parts, startLater: (name) => this.#restartLater(name) });
  }

  /**
   * Whether any durable data has been destroyed by a lost disk, a restored backup, a flipped bit or
   * a permanently lost member.
   */
  get hasDestroyed(): boolean {
    const { disksLost, disksRestored, bitsRotten } = this.counts;
    return disksLost + disksRestored + bitsRotten + this.moves.counts.lost > 0;
  }

  /** Sets clocks and link quality, and schedules faults until `stop()`. */
  start(): void {
    const random = this.#random;
    const { world, cluster } = this.#dependencies;
    world.network.setQuality(this.#generateLinkQuality());
    for (const name of cluster.names) {
      if (!this.#faultProfile.hasSkewedClocks) break;
      world.node(name).quartz.setSkew(random.between(-SKEW_MS_MAX, SKEW_MS_MAX));
    }
    const island = this.#secondaryRandom
      .shuffle(cluster.names)
      .slice(0, this.#secondaryRandom.pick([1, 2]));
    const kinds: [isOn: boolean, meanMs: number, strike: () => void][] = [
      [this.#faultProfile.hasCrashes, 1_500, () => this.#crash([this.#pickNode()])],
      [this.#faultProfile.hasPowerCuts, this.#faultProfile.powerCutMs, () => this.#cutPower()],
      [this.#faultProfile.hasPartitions, 1_500, () => this.#partition()],
      [this.#faultProfile.hasClogs, 1_000, () => this.#slowDownLinks()],
      [this.#faultProfile.hasPauses, 2_000, () => this.#pause()],
      [this.#faultProfile.hasSyncFailures, 2_500, () => this.#failSync()],
      [this.#faultProfile.hasFullDisks, 3_000, () => this.#fillDisk()],
      [this.#faultProfile.hasClockJumps, 1_500, () => this.#jumpClock()],
      [this.#faultProfile.hasCleanRestarts, 2_000, () => this.#restart()],
      [this.#faultProfile.hasStalledDisks, 2_500, () => this.#stallDisk()],
      [
        this.#faultProfile.hasLostDisks,
        2_000,
        () => this.#replaceDisk(this.#pickNode(), undefined),
      ],
      [this.#faultProfile.hasOldDisks, 1_500, () => this.#copyOrRestore()],
      [this.#faultProfile.hasRot, 1_000, () => this.#flipBit()],
      [this.#faultProfile.hasReadErrors, 500, () => this.#failRead()],
      [this.#faultProfile.hasIslands, 3_000, () => this.#cutOff(island)],
      [this.#faultProfile.hasLeaderTransfers, 150, () => this.#transferLeaderships()],
    ];
    for (const [isOn, meanMs, strike] of kinds) if (isOn) this.#repeat(meanMs, strike);
    const { hasAlteredKeyspaces, hasMoves, hasOldDisks, hasSlowProcessors } = this.#faultProfile;
    if (hasSlowProcessors) void slowDownProcessors(world, cluster, () => this.#isFinished);
    // An early copy leaves most of the run for its return and for what follows.
    if (hasOldDisks) this.#later(random.between(0, 500), 'copy', () => this.#copyOrRestore());
    if (hasMoves) this.moves.start();
    if (hasMoves && hasAlteredKeyspaces) this.moves.keyspaces.start();
  }

  /** Ends all current faults and prevents new ones. Machines that are down stay down. */
  stop(): void {
    this.#isFinished = true;
    this.moves.stop();
    const { world } = this.#dependencies;
    world.network.healAll();
    world.network.setQuality({});
    for (const machine of world.nodes()) {
      machine.resume();
      machine.directory.clearFaults();
      machine.directory.setPace(SSD);
      machine.quartz.setSkew(0);
    }
  }

  /** Crashes, pauses or cuts off a node after a delay, whatever the profile says. */
  interrupt(name: string, delayMs: number): void {
    const { cluster, world } = this.#dependencies;
    this.#later(delayMs, `interrupt ${name}`, () => {
      if (!cluster.names.includes(name)) return;
      const kind = this.#secondaryRandom.pick(['crash', 'crash', 'pause', 'cut']);
      if (kind === 'crash') this.#crash([name]);
      else if (kind === 'pause') this.#pause(name);
      else {
        world.network.cutAll([name], cluster.names);
        this.#later(this.#random.exponential(1_500), 'heal', () => world.network.healAll());
      }
    });
  }

  /** Loses all frames of a node from this moment on, and crashes it after a delay. */
  unplug(name: string, delayMs: number): void {
    if (this.#isFinished) return;
    const { network } = this.#dependencies.world;
    network.isolate(name);
    this.#later(delayMs, `unplug ${name}`, () => {
      this.#crash([name]);
      network.rejoin(name);
    });
  }

  #generateLinkQuality(): Partial<LinkQuality> {
    const random = this.#random;
    const { hasLossyNetwork, hasSlowNetwork } = this.#faultProfile;
    return {
      delayMsMean: hasSlowNetwork ? random.between(1, 20) : 0.1,
      tailChance: hasSlowNetwork ? 0.02 : 0,
      tailMs: 300,
      lossChance: hasLossyNetwork ? random.between(1, 15) / 100 : 0,
      duplicateChance: hasLossyNetwork ? random.between(0, 20) / 100 : 0,
      reorderChance: hasLossyNetwork ? random.between(0, 50) / 100 : 0,
      lossNoticeChance: random.chance(0.5) ? 1 : 0.3,
      isLikeTcp: true,
    };
  }

  #pickNode(): string {
    return this.#random.pick(this.#dependencies.cluster.names);
  }

  #repeat(meanMs: number, strike: () => void): void {
    this.#later(this.#random.exponential(meanMs), 'fault', () => {
      strike();
      this.#repeat(meanMs, strike);
    });
  }

  #cutPower(): void {
    this.counts.powerCuts += 1;
    this.#crash([...this.#dependencies.cluster.names]);
  }

  #crash(names: readonly string[]): void {
    const { world, cluster, inspector } = this.#dependencies;
    for (const name of names) {
      if (!world.node(name).isUp) continue;
      if (this.#secondaryRandom.chance(CRASH_INSPECTION_CHANCE))
        this.#inspectedBeforeCrash.add(name);
      if (this.#inspectedBeforeCrash.has(name)) inspector.note(name);
      this.counts.crashes += 1;
      cluster.crash(name);
      this.#restartLater(name);
    }
  }

  #restartLater(name: string): void {
    const { world, cluster, inspector } = this.#dependencies;
    this.#later(
      this.#random.exponential(this.#faultProfile.downMs),
      `restart ${name}`,
      async () => {
        if (world.node(name).isUp || this.#inRepair.has(name)) return;
        if (!cluster.names.includes(name)) return;
        this.#maybeCrashInStart(name);
        if (await cluster.start(name)) {
          if (this.#inspectedBeforeCrash.delete(name)) inspector.note(name);
          return;
        }
        if (this.mayFailToStart(name)) await this.#repairDisk(name, undefined);
        else this.#restartLater(name);
      },
    );
  }

  /**
   * May crash the node during startup, because an interrupted startup leaves different files on
   * disk than a crash during normal operation.
   */
  #maybeCrashInStart(name: string): void {
    const { hasCrashes, hasPowerCuts } = this.#faultProfile;
    const isHit = this.#secondaryRandom.chance(START_CRASH_CHANCE);
    if (!isHit || !(hasCrashes || hasPowerCuts)) return;
    this.#later(this.#secondaryRandom.exponential(START_MS), 'crash during startup', () =>
      this.#crash([name]),
    );
  }

  #partition(): void {
    const { network } = this.#dependencies.world;
    const names = this.#random.shuffle([...this.#dependencies.cluster.names]);
    const [first, second] = names as [string, string];
    const begin = this.#random.pick([
      () => network.cut(first, second),
      () => network.cutAll([first], names),
      () => network.cutAll(names, [first]),
      () => network.isolate(first),
      () => network.partition([first], names.slice(1)),
      () => network.partition(names.slice(0, 2), names.slice(2)),
      () => network.reset(first, second),
    ]);
    begin();
    this.#later(this.#random.exponential(1_500), 'heal', () => network.healAll());
  }

  /**
   * Either partitions the island from all other nodes, so that its nodes act as fallback
   * coordinators, or cuts the link between one island node and one other node, whose writes then
   * arrive through the remaining nodes.
   */
  #cutOff(island: readonly string[]): void {
    const { network } = this.#dependencies.world;
    const others = this.#dependencies.cluster.names.filter((name) => !island.includes(name));
    if (others.length === 0) return;
    if (this.#secondaryRandom.chance(0.5)) network.partition(island, others);
    else network.partition(island.slice(0, 1), [this.#secondaryRandom.pick(others)]);
    this.#later(this.#random.between(1_000, 4_000), 'lands', () => network.healAll());
  }

  /**
   * Slows down one direction of one link, or all links to or from one node, by up to two seconds.
   */
  #slowDownLinks(): void {
    const { network } = this.#dependencies.world;
    const names = this.#random.shuffle(this.#dependencies.cluster.names);
    const [first, ...others] = names as [string, ...string[]];
    const links = this.#random.pick([
      [[first, others[0]]],
      others.map((other) => [first, other]),
      others.map((other) => [other, first]),
    ]) as [string, string][];
    const delayMsMin = this.#random.between(20, 2_000);
    for (const [from, to] of links) network.setLink(from, to, { delayMsMin });
    this.#later(this.#random.exponential(1_500), 'flows', () => {
      for (const [from, to] of links) network.setLink(from, to, {});
    });
  }

  #pause(name = this.#pickNode()): void {
    const machine = this.#dependencies.world.node(name);
    machine.pause();
    this.#later(this.#random.exponential(1_500), 'resume', () => machine.resume());
  }

  #transferLeaderships(): void {
    const { cluster } = this.#dependencies;
    cluster.node(this.#pickNode())?.transferLeaderships(cluster.idOf(this.#pickNode()));
  }

  #failSync(): void {
    const { world, cluster } = this.#dependencies;
    const name = this.#pickNode();
    const what = this.#secondaryRandom.chance(0.3) ? THE_DIRECTORY : undefined;
    if (world.node(name).isUp) world.node(name).directory.failNextSync(what);
    this.#later(500, 'operator checks the node', () => {
      if (cluster.isPoisoned(name)) this.#crash([name]);
    });
  }

  #fillDisk(): void {
    const { directory } = this.#dependencies.world.node(this.#pickNode());
    directory.setCapacity(directory.usedBytes() + this.#random.between(0, 200));
    this.#later(this.#random.exponential(1_500), 'space', () => directory.setCapacity(undefined));
  }

  #jumpClock(): void {
    const { quartz } = this.#dependencies.world.node(this.#pickNode());
    quartz.setSkew(this.#random.between(-JUMP_MS_MAX, JUMP_MS_MAX));
  }

  async #restart(): Promise<void> {
    const { cluster } = this.#dependencies;
    const name = this.#pickNode();
    if (cluster.node(name) === undefined) return;
    await cluster.stop(name);
    this.#restartLater(name);
  }

  /** Stalls a disk: syncs take seconds and reads are slow, as on a dying or throttled disk. */
  #stallDisk(): void {
    const { directory } = this.#dependencies.world.node(this.#pickNode());
    const readMs = this.#secondaryRandom.between(1, 50);
    directory.setPace({ syncMs: this.#random.between(500, 5_000), readMs });
    this.#later(this.#random.exponential(1_500), 'pace', () => directory.setPace(SSD));
  }

  /** Copies the disk of a running or stopped node, or replaces a disk by such a copy. */
  async #copyOrRestore(): Promise<void> {
    const { world, cluster } = this.#dependencies;
    const copies = [...this.#copies];
    if (copies.length > 0 && this.#random.chance(0.7)) {
      await this.#replaceDisk(...this.#random.pick(copies));
      return;
    }
    const name = this.#pickNode();
    if (cluster.node(name) === undefined) return;
    if (this.#random.chance(0.5)) {
      await cluster.stop(name);
      this.#restartLater(name);
    }
    // A flipped bit may make the image unreadable.
    if (this.mayFailToStart(name)) return;
    const files = world.node(name).directory.backup();
    const { state } = await cluster.durableContents(name);
    this.#copies.set(name, { files, state });
  }

  /**
   * Stops the node and replaces its disk with `copy`, or with an empty disk if `copy` is undefined,
   * as soon as the disk-loss guard allows it. If that takes too long, the node restarts with its
   * old disk.
   */
  async #replaceDisk(name: string, copy: DiskCopy | undefined): Promise<void> {
    const { cluster } = this.#dependencies;
    if (this.#inRepair.has(name) || cluster.node(name) === undefined) return;
    cluster.crash(name);
    await this.#repairDisk(name, copy);
  }

  /** Like #replaceDisk() for a node that is down. */
  async #repairDisk(name: string, copy: DiskCopy | undefined): Promise<void> {
    this.#inRepair.add(name);
    const isDone = await this.#dependencies.lossGuard.destroyWhenRedundant({
      name,
      ...this.#fateWith(copy),
      isFinished: () => this.#isFinished,
      destroy: () => (copy === undefined ? this.#wipeDisk(name) : this.#restoreDisk(name, copy)),
    });
    if (this.#isFinished) return;
    if (!isDone) this.counts.disksSpared += 1;
    this.#inRepair.delete(name);
    this.#restartLater(name);
  }

  #fateWith(copy: DiskCopy | undefined): Pick<DiskLoss, 'fate' | 'returnsTo'> {
    if (copy === undefined) return { fate: 'lost' };
    if (this.#faultProfile.hasHiddenRollbacks) return { fate: 'hidden' };
    return { fate: 'old', returnsTo: copy.state };
  }

  /** Returns whether a flipped bit on the node's disk may prevent the node from starting. */
  mayFailToStart(name: string): boolean {
    return this.#dependencies.world.node(name).directory.corruptFileNames().some(mayPreventStartup);
  }

  /**
   * Gives an empty disk to a stopped node that may be unable to start, after all faults have ended.
   * Returns whether the guard allowed the old disk to be destroyed.
   */
  replaceCorruptDisk(name: string): Promise<boolean> {
    const destroy = () => this.#wipeDisk(name);
    const loss = { name, fate: 'lost', isFinished: () => false, isCalm: true, destroy } as const;
    return this.#dependencies.lossGuard.destroyWhenRedundant(loss);
  }

  /**
   * Flips one bit in one file of a random node, if the node has a file of the randomly chosen kind.
   */
  async #flipBit(): Promise<void> {
    const name = this.#pickNode();
    const { directory } = this.#dependencies.world.node(name);
    const place = pickBitToFlip(directory, this.#random);
    if (place === undefined) return;
    await this.#dependencies.lossGuard.destroyIfRedundant({
      name,
      fate: isLogSegment(place.name) ? 'rotten-log' : 'rotten',
      isFinished: () => this.#isFinished || !isStillThere(directory, place),
      destroy: () => {
        this.counts.bitsRotten += 1;
        directory.flipBit(place.name, place.offset, place.bit);
      },
    });
  }

  #failRead(): void {
    const { directory } = this.#dependencies.world.node(this.#pickNode());
    const names = directory.names();
    if (names.length > 0) directory.failNextRead(this.#random.pick(names));
  }

  #wipeDisk(name: string): void {
    this.counts.disksLost += 1;
    if (this.mayFailToStart(name)) this.counts.disksRotten += 1;
    this.wiped.add(name);
    this.#dependencies.world.node(name).wipeDisk();
  }

  #restoreDisk(name: string, copy: DiskCopy): void {
    this.counts.disksRestored += 1;
    this.#dependencies.world.node(name).directory.restore(copy.files);
  }

  #later(ms: number, label: string, run: () => void): void {
    this.#dependencies.world.after(ms, label, () => {
      if (!this.#isFinished) run();
    });
  }
}

interface DiskCopy {
  readonly files: ReturnType<SimDirectory['backup']>;
  readonly state: DiskState;
}
