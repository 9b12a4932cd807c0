// The leader policy, the plan that spreads leaders, and the damping of transfers.

import { deepEqual, equal, ok } from 'node:assert/strict';
import { test } from 'node:test';
import { SimRandom } from '../../../../sim/world/sim-random.ts';
import { planLeaders, type SlotBundle } from './leader-plan.ts';
import { type Candidate, chooseLeader, type Situation } from './leader-policy.ts';
import { TransferDamper } from './transfer-damper.ts';

const USUAL = { dataCenter: 'east', rejectsWrites: false, delayMs: 0, ownedSlots: 0, commands: 0 };
const OWNER = { ownedSlots: 100 };
const ALL_ALIVE = { isAlive: () => true, dataCenterOf: () => 'east' };

/** By default member 0 decides, and member 2 is the planned leader. */
function choose(members: readonly Partial<Candidate>[], changes: Partial<Situation> = {}) {
  const live = members.map((each, member) => ({ ...USUAL, ...each, member }));
  const usual = { self: 0, dataCenter: 'east', isBusy: false, live, majority: 2, planned: 2 };
  const choice = chooseLeader({ ...usual, ...changes }, () => true);
  ok(choice !== undefined);
  return choice;
}

const ownersWith = (...counts: number[]) => counts.map((commands) => ({ ...OWNER, commands }));

const CHOICES: readonly [string, Partial<Candidate>[], number, string?][] = [
  ['the owner leads', [{ commands: 500 }, OWNER, {}], 1, 'ownership'],
  ['a full owner yields', [{ ...OWNER, rejectsWrites: true }, {}, {}], 2, 'disk-space'],
  ['a full owner that is needed stays', [{ ...OWNER, rejectsWrites: true }, {}], 0],
  ['a remote owner yields', [{ ...OWNER, dataCenter: 'west' }, {}, {}], 2, 'data-center'],
  ['a slow owner yields', [{ ...OWNER, delayMs: 60 }, {}, {}], 2, 'speed'],
  ['a slightly slow owner stays', [{ ...OWNER, delayMs: 40 }, {}, {}], 0],
  ['a slightly slow owner does not return', [{}, { ...OWNER, delayMs: 40 }, {}], 0],
  ['general overload moves nothing', [{ ...OWNER, delayMs: 300 }, { delayMs: 90 }], 0],
  ['an idle group stays with any owner', ownersWith(0, 0, 3), 0],
  ['the owner with all clients stays', ownersWith(500, 0, 20), 0],
  ['the owner with all clients takes over', ownersWith(0, 500, 20), 1, 'clients'],
  ['equal clients leave the choice to the plan', ownersWith(180, 170, 150), 2, 'balance'],
];

for (const [name, members, member, reason] of CHOICES) {
  test(name, () => deepEqual(choose(members), { member, reason }));
}

test('a leader that is delayed by its own work stays', () => {
  equal(choose([{ ...OWNER, delayMs: 200 }, {}, {}], { isBusy: true }).member, 0);
});

test('in an unchanging situation, the leadership never returns to a former leader', () => {
  const random = new SimRandom(1);
  for (let run = 0; run < 2_000; run++) {
    const members = [0, 1, 2].map(() => ({
      dataCenter: random.pick(['east', 'east', 'west', 'north']),
      rejectsWrites: random.chance(0.1),
      delayMs: random.pick([0, 5, 40, 200]),
      ownedSlots: random.pick([0, 30, 100]),
      commands: random.pick([0, 12, 60, 150, 300]),
    }));
    const leaders = [0];
    for (let self = 0; ; leaders.push(self)) {
      const { member } = choose(members, { self, dataCenter: members[self]!.dataCenter });
      if (member === self) break;
      ok(!leaders.includes(member), JSON.stringify(members));
      self = member;
    }
  }
});

test('three keyspaces on three nodes have three leaders', () => {
  const shares = [0, 1, 2].map((owner) => {
    return { primaries: [owner, (owner + 1) % 3, (owner + 2) % 3], slotCount: 5_461 + owner };
  });
  const leaders = [0, 1, 2].map(
    (each) => planLeaders(shares, ALL_ALIVE, each).get('0,1,2')?.leader,
  );
  deepEqual(leaders, [0, 1, 2]);
});

test('scattered groups are spread evenly over their owners, also with a node down', () => {
  const random = new SimRandom(1);
  for (const size of [6, 12, 24]) {
    const members = Array.from({ length: size }, (_, member) => member);
    const shares = Array.from({ length: 16 * size }, (_, at): SlotBundle => {
      const others = random.shuffle(members.filter((member) => member !== at % size));
      return { primaries: [at % size, ...others.slice(0, 2)], slotCount: 1 };
    });
    for (const live of [members, members.slice(1)]) {
      const view = { ...ALL_ALIVE, isAlive: (member: number) => live.includes(member) };
      const led = members.map(() => 0);
      for (const { leader, slotCount, slotsByOwner } of planLeaders(shares, view, 0).values()) {
        ok(leader !== undefined && live.includes(leader) && slotsByOwner.has(leader));
        led[leader]! += slotCount;
      }
      ok(Math.max(...led) <= (1.25 * shares.length) / live.length, String(led));
    }
  }
});

/** Returns the seconds at which transfers are due, with one review in each second. */
function listTransfers(seconds: number, choiceAt: (second: number) => string | undefined) {
  const damper = new TransferDamper();
  return Array.from({ length: seconds }, (_, second) => second).filter((second) => {
    damper.noteChoice(choiceAt(second), 1_000 * second);
    return damper.takeDueTransfer(1_000 * second);
  });
}

test('a choice that does not last causes no transfer', () => {
  deepEqual(
    listTransfers(100, (second) => (second % 8 === 0 ? undefined : 'a')),
    [],
  );
});

test('a transfer without a lasting effect is repeated ever more rarely', () => {
  deepEqual(
    listTransfers(300, () => 'a'),
    [8, 25, 58, 123, 252],
  );
  deepEqual(
    listTransfers(300, (second) => (second % 100 < 9 ? 'a' : undefined)),
    [8, 108, 208],
  );
});
