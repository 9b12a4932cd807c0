// Members that come and go while clients work: they join, leave, are replaced, lost for good or
// change their capacity, and plans are cancelled. The cluster decides each change and moves the
// slots itself; this is the operator who asks for it, and asks again until it is done.
//
// A member is lost for good only when the disk-loss guard releases its disk. Half of those machines
// are not off but hang, and go on later, when nobody may listen to them any more.
//
// O15, left behind: who has left keeps no copies.

import { KvorumError } from '../../src/base/errors.ts';
import type { Node } from '../../src/node/node.ts';
import { cancelled, changed, isBalanced } from '../../src/topology/steps.ts';
import type { AgreedTopology } from '../../src/topology/topology.ts';
import type { SimCluster } from '../cluster/cluster.ts';
import type { History } from '../oracles/history.ts';
import { restart } from '../runs/healing.ts';
import type { SimWorld } from '../world/sim-host.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { DiskLossGuard } from './disk-loss-guard.ts';
import { AT_LEAST } from './fault-profile.ts';

/** How often each change was decided. */
export interface MoveCounts {
  joined: number;
  replaced: number;
  left: number;
  lost: number;
  resized: number;
  cancelled: number;
}

export interface MoveParts {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly lossGuard: DiskLossGuard;
  /** Data center of each of the first nodes; undefined if there is only one. */
  readonly dataCenters: readonly string[] | undefined;
  /** Starts a node again that is down, after a while. */
  readonly startLater: (name: string) => void;
}

/** Mean time between two changes. */
const CHANGE_MS = 1_000;
/** Pause before a change is asked for again that was not decided. */
const AGAIN_MS = 500;
/** Longer than Steward.change() takes; an asked node may crash. */
const DECIDE_MS_MAX = 15_000;
const MEMBERS_MAX = 6;
/** Limit for all that is still to move when the faults have ended. */
const REST_MS_MAX = 240_000;
const STEP_MS = 500;
/** Stands in the list of open changes for the member of which there is none. */
const PLAN = 'a plan';

type Change = (topology: AgreedTopology) => AgreedTopology;

export class Moves {
  readonly counts: MoveCounts = {
    ...{ joined: 0, replaced: 0, left: 0, lost: 0, resized: 0, cancelled: 0 },
  };
  readonly #parts: MoveParts;
  readonly #random: SimRandom;
  /** Names with the data center of each member that there ever was. */
  readonly #places: Map<string, string | undefined>;
  /** Changes that were asked for and have not come to an end, by the name of the member. */
  readonly #open = new Map<string, Promise<void>>();
  /** Members of whom is asked that they leave, until it is decided. */
  readonly #leaving = new Set<string>();
  readonly #gone: string[] = [];
  #isOver = false;
  #isSettled = false;

  constructor(parts: MoveParts) {
    this.#parts = parts;
    this.#random = parts.world.random.fork('moves');
    const { cluster, dataCenters } = parts;
    this.#places = new Map(cluster.names.map((name, index) => [name, dataCenters?.[index]]));
  }

  start(): void {
    this.#parts.world.after(this.#random.exponential(CHANGE_MS), 'members change', () => {
      if (this.#isSettled) return;
      this.#dismissGone();
      if (!this.#isOver) this.#strike();
      this.start();
    });
  }

  /** No change is asked for from here on. Those that are open come to their end. */
  stop(): void {
    this.#isOver = true;
  }

  /** After all faults have ended: waits until all changes are decided and all slots rest. */
  async settle(): Promise<void> {
    const { world, cluster, history } = this.#parts;
    for (let waitedMs = 0; this.#open.size > 0 || !this.#isAtRest(); waitedMs += STEP_MS) {
      if (waitedMs > REST_MS_MAX) {
        const states = cluster.running().map(({ topology }) => stateOf(topology));
        const open = [...this.#open.keys()];
        history.violations.push(`never at rest: [${open}] ${JSON.stringify(states)}`);
        break;
      }
      // Who was to be lost and was spared comes back only here, and the others may wait for it.
      await restart({ world, cluster, names: cluster.names });
      await world.runFor(STEP_MS);
      this.#dismissGone();
    }
    this.#isSettled = true;
  }

  #isAtRest(): boolean {
    const { cluster } = this.#parts;
    const { epoch, members } = cluster.topology;
    if (members.some((member) => isGone(member) && cluster.names.includes(member.name)))
      return false;
    return cluster.names.every((name) => {
      const topology = cluster.node(name)?.topology;
      if (topology?.epoch !== epoch || topology.placement.moving !== undefined) return false;
      return isBalanced(topology) && !topology.members.some(isLeaving);
    });
  }

  #strike(): void {
    const { cluster } = this.#parts;
    const free = cluster.names.filter((name) => {
      return !this.#open.has(name) && stays(cluster.topology, name);
    });
    const changes = [() => this.#join(), () => this.#join(), () => this.#cancel()];
    if (free.length > 0) {
      const name = this.#random.pick(free);
      changes.push(() => this.#resize(name));
      changes.push(() => this.#leave(name));
      changes.push(() => this.#replace(name));
      if (this.#isDispensable(name)) changes.push(() => this.#lose(name));
    }
    this.#random.pick(changes)();
  }

  /** Whether the others are enough for all copies, whatever is decided meanwhile. */
  #isDispensable(name: string): boolean {
    if (this.#open.has(PLAN)) return false;
    return this.#areEnough(this.#parts.cluster.topology, [name, ...this.#leaving]);
  }

  /** Whether the members that stay are enough for all copies. */
  #areEnough(topology: AgreedTopology, without: readonly string[] = []): boolean {
    const { cluster, dataCenters } = this.#parts;
    const staying = cluster.names.filter(
      (name) => stays(topology, name) && !without.includes(name),
    );
    if (dataCenters === undefined) return staying.length >= AT_LEAST.length;
    const places = staying.map((each) => this.#places.get(each));
    return ['east', 'west'].every((dataCenter) => {
      const countIn = (list: readonly unknown[]) => list.filter((at) => at === dataCenter).length;
      return countIn(places) >= countIn(AT_LEAST);
    });
  }

  #join(): void {
    const { cluster, dataCenters } = this.#parts;
    if (cluster.names.length + this.#open.size >= MEMBERS_MAX) return;
    const isBack = this.#gone.length > 0 && this.#random.chance(0.5);
    const name = isBack ? (this.#gone.shift() as string) : this.#newName();
    const dataCenter = this.#places.get(name) ?? (dataCenters && this.#random.pick(AT_LEAST));
    this.#begin(name, async () => {
      await this.#add(name, { dataCenter });
      this.counts.joined += 1;
    });
  }

  /** A new member takes the place of this one. */
  #replace(old: string): void {
    const name = this.#newName();
    this.#begin(name, async () => {
      await this.#add(name, { dataCenter: this.#places.get(old), replaces: old });
      this.counts.replaced += 1;
    });
  }

  #newName(): string {
    return `n${this.#places.size + 1}`;
  }

  /** Asks until the member is there, and starts it. */
  async #add(
    name: string,
    at: { readonly dataCenter: string | undefined; readonly replaces?: string },
  ): Promise<void> {
    const { cluster, startLater, world } = this.#parts;
    this.#places.set(name, at.dataCenter);
    while (!cluster.names.includes(name)) {
      const joining = this.#asking((asked) => cluster.join(name, at, asked));
      if ((await joining) === undefined) await world.sleep(AGAIN_MS);
    }
    if (!world.node(name).isUp) startLater(name);
  }

  #leave(name: string): void {
    this.#begin(name, async () => {
      this.#leaving.add(name);
      await this.#decide(name, { membership: 'leaving' });
      this.#leaving.delete(name);
    });
  }

  #resize(name: string): void {
    const capacity = this.#random.pick([1, 2, 3]);
    this.#begin(name, async () => {
      await this.#decide(name, { capacity });
      this.counts.resized += 1;
    });
  }

  #cancel(): void {
    const change: Change = (topology) => {
      const next = cancelled(topology);
      if (!this.#areEnough(next)) throw tooFew();
      return next;
    };
    this.#begin(PLAN, async () => {
      const outcome = await this.#asking((asked) => asked.changeTopology(change));
      if (outcome?.kind === 'decided') this.counts.cancelled += 1;
    });
  }

  /** The member never comes back, and the others are told so. */
  #lose(name: string): void {
    const { cluster, lossGuard, startLater, world } = this.#parts;
    if (cluster.node(name) === undefined) return;
    const machine = world.node(name);
    if (this.#random.chance(0.5)) machine.pause();
    else cluster.crash(name);
    cluster.dismiss(name);
    this.#begin(name, async () => {
      const isOver = () => this.#isOver;
      let isLost = false;
      const destroy = () => {
        isLost = true;
      };
      await lossGuard.destroyWhenRedundant({ name, fate: 'lost', isOver, destroy });
      if (!isLost) {
        machine.crash();
        cluster.names.push(name);
        startLater(name);
        return;
      }
      this.counts.lost += 1;
      await this.#decide(name, { membership: 'lost' });
      machine.resume();
    });
  }

  /** Asks for the change until the cluster has decided it, or too few would stay. */
  async #decide(name: string, to: Parameters<typeof changed>[2]): Promise<void> {
    const { cluster, world } = this.#parts;
    let isDecided = false;
    // A node that was asked before may still try when another one has long done it.
    const change: Change = (topology) => {
      if (isDecided) throw new KvorumError('BAD_OPTION', 'it is done already', 'Nothing.');
      const next = changed(topology, cluster.idOf(name), to);
      if ('membership' in to && to.membership === 'leaving' && !this.#areEnough(next)) {
        isDecided = true;
        throw tooFew();
      }
      return next;
    };
    while (!isDecided) {
      const outcome = await this.#asking((asked) => asked.changeTopology(change));
      if (outcome?.kind === 'decided') isDecided = true;
      else if (!isDecided) await world.sleep(AGAIN_MS);
    }
  }

  /** Undefined if no node is up, or the asked one does not answer or refuses. */
  async #asking<T>(ask: (node: Node) => Promise<T>): Promise<T | undefined> {
    const { cluster, history, world } = this.#parts;
    const running = cluster.running();
    if (running.length === 0) return undefined;
    const answered = ask(this.#random.pick(running)).catch((error: unknown) => {
      if (!(error instanceof KvorumError)) {
        history.violations.push(`a change of members was rejected: ${String(error)}`);
      }
      return undefined;
    });
    return await Promise.race([answered, world.sleep(DECIDE_MS_MAX).then(() => undefined)]);
  }

  #begin(name: string, run: () => Promise<void>): void {
    if (this.#open.has(name)) return;
    const running = run().finally(() => this.#open.delete(name));
    this.#open.set(name, running);
  }

  /** Stops the machines of members that have left in order. They must have nothing any more. */
  #dismissGone(): void {
    const { cluster, history, world } = this.#parts;
    const { members } = cluster.topology;
    for (const member of members) {
      const { name } = member;
      if (!isGone(member) || !cluster.names.includes(name) || this.#open.has(name)) continue;
      const node = cluster.node(name);
      cluster.dismiss(name);
      this.counts.left += 1;
      this.#begin(name, async () => {
        await cluster.stop(name, node);
        // Nobody can tell what a rotten disk holds, and it does not join again.
        if (world.node(name).directory.rottenNames().length > 0) return;
        const { objects } = await cluster.contents(name);
        if (objects.size > 0) {
          history.violations.push(`left behind: ${name} has left with [${[...objects.keys()]}]`);
        }
        this.#gone.push(name);
      });
    }
  }
}

function stays({ members }: AgreedTopology, name: string): boolean {
  return members.some((each) => each.name === name && (each.membership ?? 'in') === 'in');
}

function tooFew(): KvorumError {
  return new KvorumError('BAD_OPTION', 'too few members would stay', 'Add one first.');
}

function isLeaving({ membership }: AgreedTopology['members'][number]): boolean {
  return membership === 'leaving';
}

function isGone({ membership }: AgreedTopology['members'][number]): boolean {
  return membership === 'gone';
}

/** What is known of a topology, in a few words. */
function stateOf({ epoch, members, placement, voters }: AgreedTopology) {
  const stages = placement.moving && [...new Set(placement.moving.stages)];
  const names = members.map(({ name, membership = 'in' }) => `${name} ${membership}`);
  return { epoch, names, stages, voters: voters.map(({ member }) => members[member]?.name) };
}
