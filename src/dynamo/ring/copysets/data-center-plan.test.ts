import { equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { casesOf } from '../../../../test/support/inputs/test-repeats.ts';
import { memberOf } from '../../../../test/support/replication/test-members.ts';
import { SLOT_COUNT, type Slot } from '../../../base/ids.ts';
import { computePreferenceLists, nameGroup } from '../preference-list.ts';
import { quotaRanges } from '../quota.ts';
import type { Replication } from '../replica-rule.ts';
import { type Member, type Ring, slotsOwned } from '../ring.ts';
import { planDataCenters } from './data-center-plan.ts';
import { CopysetPlanner, type PlanRequest } from './plan.ts';

/** Maps the replication factor of each keyspace before a change to its factor after it. */
type Changes = readonly (readonly [Replication, Replication])[];

function createMembers(east: number, west: number, racks = 1): Member[] {
  return Array.from({ length: east + west }, (_, at) => {
    return { ...memberOf(at), dataCenter: at < east ? 'east' : 'west', rack: `r${at % racks}` };
  });
}

function requestOf(ring: Ring, dataCenters: readonly string[], changes: Changes): PlanRequest {
  const staying = [...ring.members.keys()].filter((member) => {
    return dataCenters.includes(ring.members[member]!.dataCenter);
  });
  const factors = changes.map(([before, replication]) => {
    return { replication, current: computePreferenceLists(ring, before) };
  });
  return { ring, staying, factors };
}

function found(members: readonly Member[], dataCenters: string[], factors: Replication[]): Ring {
  const first = { epoch: 1, members, owners: new Uint16Array(SLOT_COUNT) };
  const changes = factors.map((factor) => [1, factor] as const);
  const planner = new CopysetPlanner(requestOf(first, dataCenters, changes));
  return { ...first, ...planner.planAsNew().assignment };
}

/** Plans a change, and asserts that the owners are balanced and no eastern replica moves. */
function change(ring: Ring, dataCenters: readonly string[], changes: Changes): Ring {
  const request = requestOf(ring, dataCenters, changes);
  const next = { ...ring, ...planDataCenters(request)!.assignment };
  const owned = slotsOwned(next);
  const quotas = quotaRanges(request.staying.map((member) => ring.members[member]!));
  for (const [at, { low, high }] of quotas.entries()) {
    const slots = owned[request.staying[at]!]!;
    ok(slots >= low && slots <= high, `${slots} slots`);
  }
  const nameEastern = (primaries: readonly number[]) => {
    return nameGroup(primaries.filter((member) => ring.members[member]!.dataCenter === 'east'));
  };
  for (const { current, replication } of request.factors) {
    const table = computePreferenceLists(next, replication);
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot = (slot + 7) as Slot) {
      equal(nameEastern(table.primaries(slot)), nameEastern(current.primaries(slot)));
    }
  }
  return next;
}

test('a data center is added and removed while the replicas of the other stay', async () => {
  const sizes = [fc.integer({ min: 3, max: 20 }), fc.integer({ min: 2, max: 12 })] as const;
  const property = fc.property(...sizes, fc.constantFrom(1, 3), (east, west, racks) => {
    const eastern = { east: 3 };
    const both = { east: 3, west: 2 };
    const first = found(createMembers(east, west, racks), ['east'], [eastern]);
    const added = change(
      first,
      ['east', 'west'],
      [
        [eastern, eastern],
        [eastern, both],
      ],
    );
    const table = computePreferenceLists(added, both);
    const groupsBefore = computePreferenceLists(first, eastern).countGroups();
    if (racks === 1) ok(table.countGroups() <= Math.max(east, groupsBefore) + west);
    const loads = added.members.map(() => 0);
    for (let slot = 0 as Slot; slot < SLOT_COUNT; slot++) {
      for (const member of table.primaries(slot)) loads[member]! += 1;
    }
    const share = (2 * SLOT_COUNT) / west;
    if (racks === 1) ok(loads.slice(east).every((load) => Math.abs(load / share - 1) < 0.05));
    change(added, ['east'], [[both, eastern]]);
  });
  await fc.assert(property, casesOf(12));
});

test('a founding data center is removed while the replicas of the other stay', () => {
  const both = { east: 3, west: 3 };
  change(found(createMembers(7, 4), ['east', 'west'], [both]), ['east'], [[both, { east: 3 }]]);
});

test('other changes are left to the ordinary plan', () => {
  const eastern = { east: 3 };
  const members = createMembers(5, 2);
  const ring = found(members, ['east'], [eastern]);
  const plan = (changed: readonly Member[], after: Replication) => {
    const request = requestOf(ring, ['east', 'west'], [[eastern, after]]);
    return planDataCenters({ ...request, ring: { ...ring, members: changed } });
  };
  ok(plan(members, eastern) !== undefined);
  equal(plan(members, 3), undefined);
  equal(plan(members.with(0, { ...members[0]!, capacity: 2 }), eastern), undefined);
  equal(plan(members.with(5, { ...members[5]!, dataCenter: 'east' }), eastern), undefined);
});
