// Collects what the leader policy needs to know about a group, from the topology and from gossip.

import type { KeyspaceNumber, Slot } from '../../../base/ids.ts';
import type { MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import type { Group } from '../log/group.ts';
import { type GroupPlan, type LeaderPlan, planLeaders } from './leader-plan.ts';
import type { Situation } from './leader-policy.ts';

export class Situations {
  readonly #context: ReplicationContext;
  readonly #plans = new Map<KeyspaceNumber, LeaderPlan>();
  /** The epoch and the unresponsive members for which the plans were made. */
  #plannedFor = '';

  constructor(context: ReplicationContext) {
    this.#context = context;
  }

  /** `commandCounts` has the recent commands by the member that has sent them. */
  describe(group: Group, commandCounts?: ReadonlyMap<MemberIndex, number>): Situation {
    const { engine, view } = this.#context;
    const { self } = view;
    const hasDiskFault = engine.condition().diskFault !== undefined;
    const plan = this.#planOf(group);
    const members = plan?.primaries ?? group.id.members;
    const commands = commandCounts && this.#creditToOwners(commandCounts, plan);
    const live = members.filter(group.view.isAlive).map((member) => ({
      member,
      dataCenter: view.dataCenterOf(member),
      rejectsWrites: member === self ? hasDiskFault : view.rejectsWrites(member),
      delayMs: view.delayMsOf(member),
      ownedSlots: plan?.slotsByOwner.get(member) ?? 0,
      commands: commands?.get(member) ?? 0,
    }));
    return {
      self,
      dataCenter: view.dataCenterOf(self),
      isBusy: false,
      live,
      majority: group.majority,
      planned: plan?.leader,
    };
  }

  /** The slot of the first command may be the only slot in use, so its owner replaces the plan. */
  describeElection(group: Group, slot: Slot | undefined): Situation {
    const { view } = this.#context;
    const situation = this.describe(group);
    if (slot === undefined) return situation;
    return { ...situation, planned: view.firstLivePrimary(view.keyspace(group.id.keyspace), slot) };
  }

  hasSlots(group: Group): boolean {
    return this.#planOf(group) !== undefined;
  }

  /**
   * If the owners are in several data centers, the commands of any other node count for the owners
   * in its data center, which it reaches without crossing a slow link.
   */
  #creditToOwners(
    commandCounts: ReadonlyMap<MemberIndex, number>,
    plan: Readonly<GroupPlan> | undefined,
  ): ReadonlyMap<MemberIndex, number> {
    const { view } = this.#context;
    const owners = Map.groupBy(plan?.slotsByOwner.keys() ?? [], (each) => view.dataCenterOf(each));
    if (owners.size <= 1) return commandCounts;
    const credited = new Map(commandCounts);
    for (const [sender, count] of commandCounts) {
      const nearby = owners.get(view.dataCenterOf(sender)) ?? [];
      if (nearby.includes(sender)) continue;
      for (const owner of nearby) credited.set(owner, (credited.get(owner) ?? 0) + count);
    }
    return credited;
  }

  #planOf({ id, view: { isAlive } }: Group): Readonly<GroupPlan> | undefined {
    const { view } = this.#context;
    let state = String(view.epoch);
    for (let member = 0; member < view.memberCount; member++) {
      if (!isAlive(member)) state += ` ${member}`;
    }
    if (state !== this.#plannedFor) this.#plans.clear();
    this.#plannedFor = state;
    const plan = this.#plans.getOrInsertComputed(id.keyspace, () => {
      const members = { isAlive, dataCenterOf: (member: MemberIndex) => view.dataCenterOf(member) };
      return planLeaders(this.#listBundles(id.keyspace), members, id.keyspace);
    });
    return plan.get(id.members.join());
  }

  #listBundles(number: KeyspaceNumber) {
    const { view } = this.#context;
    const keyspace = view.keyspace(number);
    // Many spans share one array of primaries.
    const counts = new Map<readonly MemberIndex[], number>();
    for (const { fromSlot, toSlot } of view.spans) {
      const primaries = view.primaries(keyspace, fromSlot);
      counts.set(primaries, (counts.get(primaries) ?? 0) + toSlot + 1 - fromSlot);
    }
    return Array.from(counts, ([primaries, slotCount]) => ({ primaries, slotCount }));
  }
}
