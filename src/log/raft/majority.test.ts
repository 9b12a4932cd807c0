import { equal } from 'node:assert/strict';
import { test } from 'node:test';
import { isMajority } from './majority.ts';

/**
 * One letter per member: T trusted and U untrusted have responded; a alive, d down, l lost have
 * not.
 */
function decide(states: string): boolean {
  const members = [...states].map((_, member) => member);
  const responded = members.filter((member) => 'TU'.includes(states[member] as string));
  const responses = new Map(responded.map((member) => [member, states[member] === 'T']));
  return isMajority(members, responses, {
    isPresent: (member) => states[member] !== 'l',
    isAlive: (member) => !'dl'.includes(states[member] as string),
  });
}

const CASES = {
  'a trusted majority decides': { TTa: true, Taa: false, TTda: false, TTTdd: true, T: true },
  'an untrusted member counts if all respond': { TUd: false, TUa: false, TUU: true },
  'a new cluster does not wait for a node that is down': { UUd: true, UUa: false, Udd: false },
  'lost members lower the majority only if they must': { Tll: true, Tal: false, TTall: false },
};

for (const [name, cases] of Object.entries(CASES)) {
  test(name, () => {
    for (const [states, expected] of Object.entries(cases)) equal(decide(states), expected, states);
  });
}
