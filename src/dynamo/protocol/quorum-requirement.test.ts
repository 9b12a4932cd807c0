import { deepEqual, equal, ok, throws } from 'node:assert/strict';
import { test } from 'node:test';
import * as fc from 'fast-check';
import { hasCode } from '../../base/errors.ts';
import { ReadQuorum } from '../replication/quorum/read-quorum.ts';
import { WriteQuorum } from '../replication/quorum/write-quorum.ts';
import { type ConsistencyLevel, LEVEL_NAMES } from './consistency-level.ts';
import {
  intersects,
  isMetBy,
  limitedTo,
  type MemberLocations,
  parseConsistencyLevel,
  type QuorumRequirement,
  requirementOf,
} from './quorum-requirement.ts';

const EAST_3_WEST_2 = { name: 'orders', n: 5, copies: { east: 3, west: 2 } };
const ANYWHERE_3 = { name: 'plain', n: 3 };

/** Builds primaries 0, 1, … from a string with one data center initial per primary. */
function parseLocations(
  drawing: string,
): MemberLocations & { readonly members: readonly number[] } {
  const names: Record<string, string> = { e: 'east', w: 'west', n: 'north' };
  const members = Array.from(drawing, (_, member) => member);
  return { members, dataCenterOf: (member) => names[drawing[member] as string] as string };
}

/** Formats a requirement. `2 3·east` means two of all replicas and three in east. */
function drawn(need: QuorumRequirement): string {
  return need
    .map(({ dataCenter, needed }) => (dataCenter ? `${needed}·${dataCenter}` : `${needed}`))
    .join(' ');
}

const NEEDS: readonly (readonly [
  level: ConsistencyLevel,
  keyspace: typeof EAST_3_WEST_2 | typeof ANYWHERE_3,
  home: string,
  need: string,
])[] = [
  ['one', EAST_3_WEST_2, 'east', '1'],
  ['quorum', EAST_3_WEST_2, 'east', '3'],
  ['local-quorum', EAST_3_WEST_2, 'east', '2·east'],
  ['local-quorum', EAST_3_WEST_2, 'west', '2·west'],
  ['each-quorum', EAST_3_WEST_2, 'west', '2·east 2·west'],
  ['all', EAST_3_WEST_2, 'east', '5'],
  [4, EAST_3_WEST_2, 'east', '4'],
  ['quorum', ANYWHERE_3, 'east', '2'],
  ['all', ANYWHERE_3, 'north', '3'],
];

for (const [level, keyspace, home, need] of NEEDS) {
  test(`${level} from ${home} in keyspace ${keyspace.name} requires ${need}`, () => {
    equal(drawn(requirementOf(keyspace, { letter: 'R', level, home })), need);
  });
}

const IMPOSSIBLE: readonly (readonly [
  ConsistencyLevel,
  typeof EAST_3_WEST_2 | typeof ANYWHERE_3,
  code: 'BAD_OPTION' | 'LEVEL_IMPOSSIBLE',
  says: RegExp,
])[] = [
  [6, EAST_3_WEST_2, 'BAD_OPTION', /W=6 is impossible in keyspace "orders" with N=5/],
  [0, ANYWHERE_3, 'BAD_OPTION', /W=0 is impossible/],
  [
    'local-quorum',
    EAST_3_WEST_2,
    'LEVEL_IMPOSSIBLE',
    /"north" has no replicas of keyspace "orders"/,
  ],
  ['local-quorum', ANYWHERE_3, 'LEVEL_IMPOSSIBLE', /N=3 in total/],
  ['each-quorum', ANYWHERE_3, 'LEVEL_IMPOSSIBLE', /each-quorum is impossible: .* in total/],
];

for (const [level, keyspace, code, pattern] of IMPOSSIBLE) {
  test(`${level} from north in keyspace ${keyspace.name} fails with ${code}`, () => {
    throws(
      () => requirementOf(keyspace, { letter: 'W', level, home: 'north' }),
      (error) => hasCode(error, code) && pattern.test(error.message),
    );
  });
}

test('levels are parsed from numbers and from names in any case, and from nothing else', () => {
  deepEqual(['1', '255', 'ONE', 'Each-Quorum'].map(parseConsistencyLevel), [
    1,
    255,
    'one',
    'each-quorum',
  ]);
  const wrong = ['0', '256', '-1', '1.5', '', 'each_quorum', ' 1', '1e1', 'constructor'];
  for (const text of wrong) deepEqual(parseConsistencyLevel(text), undefined, text);
});

test('a limited requirement has smaller clauses, and needs at least one response', () => {
  const each = requirementOf(EAST_3_WEST_2, { letter: 'R', level: 'each-quorum', home: 'east' });
  const alive = (counts: Record<string, number>) =>
    drawn(limitedTo(each, ({ dataCenter = '' }) => counts[dataCenter] ?? 0));
  equal(alive({ east: 3, west: 1 }), '2·east 1·west');
  equal(alive({ east: 3 }), '2·east');
  equal(alive({}), '1');
});

// Each letter is the data center of a primary. Each symbol is the response of the corresponding
// primary: `+` it stored a copy, `s` a fallback stored a copy, `-` neither did, `.` no response
// yet.
const WRITES: readonly (readonly [ConsistencyLevel, string, string, string])[] = [
  ['each-quorum', 'eewew', '+++.+', 'reached'],
  ['each-quorum', 'eewew', '+++++', 'reached'],
  ['each-quorum', 'eewew', '++.+.', 'waiting'],
  ['each-quorum', 'eewew', '++-+.', 'impossible'],
  ['each-quorum', 'eewew', '-.+-+', 'impossible'],
  ['local-quorum', 'eewew', '++...', 'reached'],
  ['local-quorum', 'eewew', '+.+.+', 'waiting'],
  ['local-quorum', 'eewew', '+s...', 'reached'],
  ['local-quorum', 'eewew', 'ss...', 'waiting'],
  ['local-quorum', 'eewew', 'ss+..', 'reached'],
  ['local-quorum', 'eewew', '..-.-', 'waiting'],
  ['local-quorum', 'eewew', '-.+-+', 'impossible'],
  ['quorum', 'eewew', '+.+.+', 'reached'],
  ['quorum', 'eewew', '--.-.', 'impossible'],
];

for (const [level, drawing, replies, state] of WRITES) {
  test(`a ${level} write from east to ${drawing} is ${state} after ${replies}`, () => {
    equal(writeAfter(level, drawing, replies).state(), state);
  });
}

test('one of two local copies suffices together with a majority of all copies', () => {
  const stateAfter = (replies: string) =>
    writeAfter('local-quorum', 'eewew', replies, 'west').state();
  deepEqual(['..+.+', '++-.+', '++..+', '+.-.+', '++.+.', '--+.-', '++-+-'].map(stateAfter), [
    ...['reached', 'reached', 'reached', 'waiting', 'waiting', 'impossible', 'impossible'],
  ]);
});

test('the progress of an unmet quorum is that of its first unmet clause', () => {
  const write = writeAfter('each-quorum', 'eewew', '++.+.');
  deepEqual(write.progress(), { dataCenter: 'west', needed: 2, got: 0 });
  deepEqual(writeAfter('quorum', 'eewew', '+....').progress(), { needed: 3, got: 1 });
});

function writeAfter(
  level: ConsistencyLevel,
  drawing: string,
  replies: string,
  home = 'east',
): WriteQuorum {
  const places = parseLocations(drawing);
  const need = requirementOf(EAST_3_WEST_2, { letter: 'W', level, home });
  const quorum = new WriteQuorum(need, places.members, places, true);
  for (const [member, response] of [...replies].entries()) {
    if (response === '+') quorum.addAck(member);
    if (response === 's') quorum.addFallback(member, member + 50);
    if (response === '-') quorum.addFailure(member);
  }
  return quorum;
}

const COPIES = fc.dictionary(
  fc.constantFrom('east', 'west', 'north'),
  fc.integer({ min: 1, max: 3 }),
  {
    minKeys: 1,
  },
);
const LEVELS = fc.constantFrom<ConsistencyLevel>(...LEVEL_NAMES, 1, 2, 3);

interface Case {
  readonly drawing: string;
  readonly copies: Readonly<Record<string, number>>;
  /** The order in which the replicas respond to a write, and to a read. */
  readonly order: readonly number[];
  readonly otherOrder: readonly number[];
}

const CASES: fc.Arbitrary<Case> = COPIES.chain((copies) => {
  const letters = Object.entries(copies).flatMap(([name, n]) => Array(n).fill(name[0]) as string[]);
  const all = letters.map((_, place) => place);
  const order = fc.shuffledSubarray(all, { minLength: all.length, maxLength: all.length });
  return fc.record({ order, otherOrder: order }).map((orders) => {
    return { drawing: letters.join(''), copies, ...orders };
  });
});

/** Returns the shortest prefix of `order` whose acknowledgements meet the requirement. */
function firstQuorum(need: QuorumRequirement, { drawing, order }: Case): readonly number[] {
  const places = parseLocations(drawing);
  const quorum = new WriteQuorum(need, places.members, places, true);
  for (const [count, member] of order.entries()) {
    quorum.addAck(member);
    if (quorum.state() === 'reached') return order.slice(0, count + 1);
  }
  throw new Error('the requirement is not met even by all replicas');
}

test('reads and writes are decided as soon as every clause is met, and never before', async () => {
  await fc.assert(
    fc.property(CASES, LEVELS, fc.nat(), (drawn, level, seed) => {
      const names = Object.keys(drawn.copies);
      const keyspace = { name: 'k', n: drawn.drawing.length, copies: drawn.copies };
      fc.pre(typeof level === 'string' || level <= keyspace.n);
      const home = names[seed % names.length] as string;
      const need = requirementOf(keyspace, { letter: 'R', level, home });
      const enough = firstQuorum(need, drawn);
      const places = parseLocations(drawn.drawing);
      const read = new ReadQuorum(need, places);
      for (const member of enough) {
        ok(!read.isDecided());
        read.addVersion(member, undefined);
      }
      ok(read.isDecided());
    }),
    { numRuns: 2_000 },
  );
});

/**
 * Pairs of write and read levels at which a read sees every write. `where` is `anywhere`, or
 * `there` for the data center of the write.
 */
const INTERSECTING_LEVELS: readonly (readonly [
  w: ConsistencyLevel,
  r: ConsistencyLevel,
  where: string,
])[] = [
  ['each-quorum', 'local-quorum', 'anywhere'],
  ['local-quorum', 'each-quorum', 'anywhere'],
  ['local-quorum', 'local-quorum', 'there'],
  ['quorum', 'quorum', 'anywhere'],
  ['quorum', 'each-quorum', 'anywhere'],
  ['each-quorum', 'quorum', 'anywhere'],
  ['each-quorum', 'each-quorum', 'anywhere'],
  ['all', 'one', 'anywhere'],
  ['one', 'all', 'anywhere'],
];

for (const [w, r, where] of INTERSECTING_LEVELS) {
  test(`a read at ${r} intersects every write at ${w} (read ${where})`, async () => {
    await fc.assert(
      fc.property(CASES, fc.nat(), fc.nat(), (drawn, writeSeed, readSeed) => {
        const { copies, drawing, otherOrder } = drawn;
        const names = Object.keys(copies);
        const homeW = names[writeSeed % names.length] as string;
        const homeR = where === 'there' ? homeW : (names[readSeed % names.length] as string);
        const keyspace = { name: 'k', n: drawing.length, copies };
        const needW = requirementOf(keyspace, { letter: 'W', level: w, home: homeW });
        const needR = requirementOf(keyspace, { letter: 'R', level: r, home: homeR });
        const written = firstQuorum(needW, drawn);
        const read = firstQuorum(needR, { ...drawn, order: otherOrder });
        ok(read.some((member) => written.includes(member)));
      }),
      { numRuns: 2_000 },
    );
  });
}

/** Returns all replica sets, as bitmasks, that meet the requirement. */
function satisfyingSets(
  need: QuorumRequirement,
  places: ReturnType<typeof parseLocations>,
): readonly number[] {
  const { members } = places;
  const sets = Array.from({ length: 1 << members.length }, (_, set) => set);
  return sets.filter((set) => {
    return isMetBy(
      need,
      members.filter((member) => set & (1 << member)),
      places,
    );
  });
}

test('requirements intersect if no two sets of replicas that meet them are disjoint', async () => {
  await fc.assert(
    fc.property(CASES, LEVELS, LEVELS, fc.nat(), ({ copies, drawing }, one, other, seed) => {
      const names = Object.keys(copies);
      const keyspace = { name: 'k', n: drawing.length, copies };
      fc.pre([one, other].every((level) => typeof level === 'string' || level <= keyspace.n));
      const needs = [one, other].map((level, place) => {
        const home = names[(seed >> place) % names.length] as string;
        return requirementOf(keyspace, { letter: 'W', level, home });
      }) as [QuorumRequirement, QuorumRequirement];
      const places = parseLocations(drawing);
      const [a, b] = needs.map((need) => satisfyingSets(need, places)) as [number[], number[]];
      equal(intersects(...needs, keyspace), !a.some((set) => b.some((each) => (set & each) === 0)));
    }),
    { numRuns: 200 },
  );
});

test('local quorums of two data centers do not intersect', () => {
  const one = { drawing: 'eewew', copies: EAST_3_WEST_2.copies, otherOrder: [] };
  const [east, west] = ['east', 'west'].map((home) => {
    return requirementOf(EAST_3_WEST_2, { letter: 'W', level: 'local-quorum', home });
  }) as [QuorumRequirement, QuorumRequirement];
  deepEqual(firstQuorum(east, { ...one, order: [0, 1, 2, 3, 4] }), [0, 1]);
  deepEqual(firstQuorum(west, { ...one, order: [2, 4, 0, 1, 3] }), [2, 4]);
});
