// A ring in copysets whose members change. It measures each plan from the preference lists alone,
// without the planner's own counts.

import { SLOT_COUNT } from '../../../src/base/ids.ts';
import { uniformSpans } from '../../../src/base/slot-set.ts';
import { CopysetPlanner } from '../../../src/dynamo/ring/copysets/plan.ts';
import { idealLoads } from '../../../src/dynamo/ring/ideal-loads.ts';
import {
  computePreferenceLists,
  type PreferenceTable,
} from '../../../src/dynamo/ring/preference-list.ts';
import type { Replication } from '../../../src/dynamo/ring/replica-rule.ts';
import {
  listKeysOf,
  type Member,
  type Ring,
  runsOf,
  slotsOwned,
} from '../../../src/dynamo/ring/ring.ts';
import { placeTokens } from '../../../src/dynamo/ring/scattered/placement.ts';

/** The result of a change for one replication factor. */
export interface Measurement {
  readonly nodes: number;
  readonly groups: number;
  /** The largest relative deviation of a member's owned or replicated slots from its share. */
  readonly shareError: number;
  /** The copied data, and the least that gives each member its share. 1 is one copy of all keys. */
  readonly copied: number;
  readonly necessary: number;
  /** The rows of CLUSTER SLOTS. */
  readonly rows: number;
}

export class ChangingRing {
  ring: Ring;
  /** The members that own slots. */
  members: readonly Member[];
  tables: readonly PreferenceTable[];
  /** The largest number of members that the ring has had. */
  nodesMax = 0;
  readonly #replications: readonly Replication[];

  constructor(members: readonly Member[], replications: readonly Replication[] = [3]) {
    this.#replications = replications;
    this.members = members;
    this.ring = placeTokens(members, { n: replications[0] as Replication });
    this.tables = replications.map((each) => computePreferenceLists(this.ring, each));
    this.change(members);
  }

  /** Changes to exactly these members, and returns a measurement for each replication factor. */
  change(members: readonly Member[], pinnedSlots: readonly number[] = []): Measurement[] {
    const byId = new Map([...this.ring.members, ...members].map((member) => [member.id, member]));
    const before = { ...this.ring, members: [...byId.values()] };
    const staying = members.map((member) => before.members.indexOf(member));
    const factors = this.#replications.map((replication, at) => {
      return { replication, current: this.tables[at] as PreferenceTable };
    });
    const planner = new CopysetPlanner({ ring: before, staying, factors, pinnedSlots });
    const earlierMembers = this.members;
    this.members = members;
    this.nodesMax = Math.max(this.nodesMax, members.length);
    this.ring = { ...before, ...planner.planChange().assignment };
    this.tables = this.#replications.map((each) => computePreferenceLists(this.ring, each));
    const spans = uniformSpans(listKeysOf(before), listKeysOf(this.ring));
    const owned = slotsOwned(this.ring);
    const capacity = members.reduce((sum, member) => sum + member.capacity, 0);
    return factors.map(({ replication, current }, at) => {
      const table = this.tables[at] as PreferenceTable;
      const loads = new Float64Array(byId.size);
      let copied = 0;
      for (const { fromSlot, toSlot } of spans) {
        const part = (toSlot + 1 - fromSlot) / SLOT_COUNT;
        for (const member of table.primaries(fromSlot)) {
          (loads[member] as number) += part;
          if (!current.primaries(fromSlot).includes(member)) copied += part;
        }
      }
      const earlierIdeals = computeIdeals(earlierMembers, replication, current);
      const ideals = computeIdeals(members, replication, table);
      let necessary = 0;
      let shareError = 0;
      for (const index of staying) {
        const member = before.members[index] as Member;
        const ideal = ideals.get(member.id) as number;
        const ownedRatio = (owned[index] as number) / SLOT_COUNT / (member.capacity / capacity);
        const loadRatio = ideal === 0 ? 1 : (loads[index] as number) / ideal;
        necessary += Math.max(0, ideal - (earlierIdeals.get(member.id) ?? 0));
        shareError = Math.max(shareError, Math.abs(ownedRatio - 1), Math.abs(loadRatio - 1));
      }
      const rows = runsOf(this.ring).length;
      return {
        nodes: members.length,
        groups: table.countGroups(),
        shareError,
        copied,
        necessary,
        rows,
      };
    });
  }
}

function computeIdeals(
  members: readonly Member[],
  replication: Replication,
  { n }: PreferenceTable,
) {
  const ideals = idealLoads(members, typeof replication === 'number' ? n : replication);
  return new Map(members.map(({ id }, at) => [id, (ideals[at] as number) / SLOT_COUNT]));
}
