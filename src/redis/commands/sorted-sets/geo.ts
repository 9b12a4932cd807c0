// The geo commands. A geographic index is a sorted set whose scores are positions
// (datatypes/sorted-sets/geo.ts).

import { checkHeld } from '../../../parts/datatypes/command-memory.ts';
import {
  distanceBetween,
  distanceWithin,
  geohashOf,
  type Position,
  positionOf,
  scoreOf,
  scoreRangesOf,
} from '../../../parts/datatypes/sorted-sets/geo.ts';
import {
  compareScored,
  type Scored,
  type SortedSet,
} from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import {
  forEachRange,
  mapBatches,
  type Steps,
  sortInSteps,
  stepsOf,
} from '../../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader } from '../access/collection-keys.ts';
import { optionOf } from '../arguments.ts';
import type { Call } from '../call.ts';
import { commandGroup, type Row } from '../command.ts';
import type { KeySpec } from '../command-spec.ts';
import { firstKeyAnd, oneKey, twoKeys } from '../key-specs.ts';
import { elementsReply } from '../replies/elements-reply.ts';
import { SYNTAX_ERROR } from '../replies/error-replies.ts';
import type { Reply } from '../replies/reply.ts';
import {
  ELEMENT_LISTING,
  ELEMENT_UPDATE,
  KEYS_ON_LEADER,
  ONE_KEY_ON_LEADER,
} from '../trait-families.ts';
import {
  type Area,
  FIRST_OPTION,
  parsePosition,
  parseSearch,
  parseUnit,
  type Search,
  type SearchForm,
} from './geo-arguments.ts';
import { readSortedSet, storeScored } from './sorted-set-keys.ts';
import { addScored, isUnconditional } from './sorted-sets.ts';

const TARGET_OPTIONS = ['STORE', 'STOREDIST'];
const UNITS = 'M|KM|FT|MI';
const EXTRAS = '[WITHCOORD] [WITHDIST] [WITHHASH]';
const ORDER = '[COUNT count [ANY]] [ASC | DESC]';
const AREA =
  '[FROMMEMBER member | FROMLONLAT longitude latitude] ' +
  `<BYRADIUS radius ${UNITS} | BYBOX width height ${UNITS} | ` +
  'BYPOLYGON count longitude latitude [longitude latitude ...]>';
const SEARCH_COMPLEXITY = 'O(log(N) + M) for M members in and near the area';
const READING = { flags: 'readonly', keys: oneKey('RO access') };

function radiusRows(name: string, form: 'position' | 'member'): Row[] {
  const firstOption = FIRST_OPTION[form];
  const center = form === 'member' ? 'member' : 'longitude latitude';
  const syntax = `key ${center} radius <${UNITS}> ${EXTRAS} ${ORDER}`;
  const shared = { arity: -firstOption, complexity: SEARCH_COMPLEXITY };
  const targets = TARGET_OPTIONS.map((word): KeySpec => {
    const find = (args: readonly Buffer[]) => {
      const found: Buffer[] = [];
      for (let at = firstOption; at + 1 < args.length; at++) {
        const option = optionOf(args[at]).toUpperCase();
        if (option === word) found.push(args[at + 1] as Buffer);
        if (TARGET_OPTIONS.includes(option)) at++;
      }
      return found;
    };
    return { ...oneKey('OW update'), first: firstOption, last: firstOption, keyword: word, find };
  });
  return [
    {
      ...shared,
      name,
      flags: 'write denyoom movablekeys',
      since: '3.2.0',
      keys: firstKeyAnd(targets),
      traits: KEYS_ON_LEADER,
      syntax: `${syntax} [STORE key] [STOREDIST key]`,
      summary: `Returns or stores the members within a distance of a ${form}.`,
      run: searchHandler(form, true),
    },
    {
      ...shared,
      ...READING,
      name: `${name}_ro`,
      traits: ONE_KEY_ON_LEADER,
      syntax,
      since: '3.2.10',
      summary: `Returns the members within a distance of a ${form}.`,
      run: searchHandler(form, false),
    },
  ];
}

export const GEO_COMMANDS = commandGroup('geo', [
  {
    name: 'geoadd',
    arity: -5,
    flags: 'write denyoom',
    keys: oneKey('RW update'),
    traits: { ...ELEMENT_UPDATE, isMergeable: isUnconditional },
    syntax: 'key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]',
    summary: 'Adds members with their positions to a sorted set.',
    since: '3.2.0',
    complexity: 'O(log(N)) for each member',
    run: onLeader(add),
  },
  {
    ...READING,
    name: 'geodist',
    arity: -4,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key member1 member2 [M | KM | FT | MI]',
    summary: 'Returns the distance between two members.',
    since: '3.2.0',
    complexity: 'O(log(N))',
    run: onLeader(({ args }, keys) => {
      if (args.length > 5) return SYNTAX_ERROR;
      const metersPerUnit = args.length === 5 ? parseUnit(args[4]) : 1;
      const [from, to] = positionsOf(readSortedSet(keys, args[1]!), args.slice(2, 4));
      return from && to ? formatDistance(distanceBetween(from, to) / metersPerUnit) : null;
    }),
  },
  {
    ...READING,
    name: 'geohash',
    arity: -2,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key [member [member ...]]',
    summary: 'Returns the positions of members as geohash strings.',
    since: '3.2.0',
    complexity: 'O(log(N)) for each member',
    run: positionsHandler((each) => (each ? geohashOf(each) : null)),
  },
  {
    ...READING,
    name: 'geopos',
    arity: -2,
    traits: ONE_KEY_ON_LEADER,
    syntax: 'key [member [member ...]]',
    summary: 'Returns the longitudes and latitudes of members.',
    since: '3.2.0',
    complexity: 'O(log(N)) for each member',
    run: positionsHandler((each) => (each ? positionReply(each) : { kind: 'null-array' })),
  },
  ...radiusRows('georadius', 'position'),
  ...radiusRows('georadiusbymember', 'member'),
  {
    ...READING,
    name: 'geosearch',
    arity: -7,
    traits: ELEMENT_LISTING,
    syntax: `key ${AREA} ${ORDER} ${EXTRAS}`,
    summary: 'Returns the members within a circle, a box or a polygon.',
    since: '6.2.0',
    complexity: SEARCH_COMPLEXITY,
    run: searchHandler('options', false),
  },
  {
    name: 'geosearchstore',
    arity: -8,
    flags: 'write denyoom',
    keys: twoKeys('OW update', 'RO access'),
    traits: KEYS_ON_LEADER,
    syntax: `destination source ${AREA} ${ORDER} [STOREDIST]`,
    summary: 'Stores the members within a circle, a box or a polygon in a sorted set.',
    since: '6.2.0',
    complexity: SEARCH_COMPLEXITY,
    run: searchHandler('options-with-target', false),
  },
]);

function add(call: Call, keys: CollectionKeys) {
  const { args } = call;
  const options = new Set<string>();
  let at = 2;
  while (['nx', 'xx', 'ch'].includes(optionOf(args[at]))) options.add(optionOf(args[at++]));
  const isIncomplete = at === args.length || (args.length - at) % 3 !== 0;
  if (isIncomplete || (options.has('nx') && options.has('xx'))) return SYNTAX_ERROR;
  const elements: Scored[] = [];
  for (; at < args.length; at += 3) {
    elements.push({ member: args[at + 2] as Buffer, score: scoreOf(parsePosition(args, at)) });
  }
  const only = options.has('nx') ? 'new' : options.has('xx') ? 'existing' : undefined;
  return addScored(call, keys, { elements, only, countsChanges: options.has('ch') });
}

function positionsHandler(describe: (position: Position | undefined) => Reply) {
  return onLeader(({ args }, keys) => {
    const set = readSortedSet(keys, args[1]!);
    return mapBatches(args.slice(2), (members) => positionsOf(set, members).map(describe));
  });
}

function positionsOf(set: SortedSet | undefined, members: readonly Buffer[]) {
  const scores = set?.scoresOf(members) ?? members.map(() => undefined);
  return scores.map((score) => (score === undefined ? undefined : positionOf(score)));
}

function positionReply({ longitude, latitude }: Position): Reply {
  return [longitude, latitude].map((degrees) => {
    return { kind: 'double', text: degrees.toFixed(17).replace(/\.?0+$/, '') };
  });
}

function formatDistance(distance: number): string {
  return distance.toFixed(4);
}

interface Match extends Scored {
  /** In the unit of the search. */
  readonly distance: number;
}

function searchHandler(form: SearchForm, mayStore: boolean) {
  return onLeader(function* (call, keys): Steps<Reply> {
    const { args } = call;
    const source = readSortedSet(keys, args[form === 'options-with-target' ? 2 : 1] as Buffer);
    const search = parseSearch(args, { form, mayStore, source });
    const { area, center, target, storesDistances } = search;
    const found =
      source && area && center ? yield* findMatches(source, { ...search, center, ...area }) : [];
    if (target === undefined) {
      const slice = (start: number, end: number) =>
        found.slice(start, end).map((match) => matchReply(match, search));
      return yield* stepsOf(elementsReply(call, { shape: 'array', count: found.length, slice }));
    }
    const stored = storesDistances
      ? found.map(({ member, distance }) => ({ member, score: distance }))
      : found;
    const elements = yield* sortInSteps<Scored>(stored, compareScored);
    const event = mayStore ? 'georadiusstore' : 'geosearchstore';
    return yield* storeScored(call, keys, { key: target, elements, event });
  });
}

function matchReply({ member, score, distance }: Match, { extras }: Search): Reply {
  if (extras.size === 0) return member;
  return [
    member,
    ...(extras.has('withdist') ? [formatDistance(distance)] : []),
    ...(extras.has('withhash') ? [Math.trunc(score)] : []),
    ...(extras.has('withcoord') ? [positionReply(positionOf(score))] : []),
  ];
}

function* findMatches(
  source: SortedSet,
  search: Search & Area & { readonly center: Position },
): Steps<Match[]> {
  const { center, shape, count, isAny, order = count && !isAny ? 'asc' : undefined } = search;
  const enough = (isAny && count) || Number.POSITIVE_INFINITY;
  const found: Match[] = [];
  for (const [min, max] of scoreRangesOf(center, shape)) {
    const { start, end } = source.rangeOfScores(
      { value: min, isExclusive: false },
      { value: max, isExclusive: true },
    );
    yield* forEachRange(end - start, (from, to) => {
      if (found.length === enough) return 'stop';
      for (const { member, score } of source.slice(start + from, start + to)) {
        const meters = distanceWithin(center, shape, positionOf(score));
        if (meters === undefined || found.length === enough) continue;
        found.push({ member, score, distance: meters / search.metersPerUnit });
      }
      return checkHeld(found.length);
    });
  }
  if (order === undefined) return found;
  const sign = order === 'asc' ? 1 : -1;
  return (yield* sortInSteps(found, (a, b) => sign * (a.distance - b.distance))).slice(0, count);
}
