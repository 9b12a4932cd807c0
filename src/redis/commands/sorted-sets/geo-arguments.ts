// Parses the arguments of the geo commands. A search has five commands, which share most options.

import {
  centerOfPolygon,
  isOnMap,
  METERS_PER_UNIT,
  type Position,
  positionOf,
  type Shape,
} from '../../../parts/datatypes/sorted-sets/geo.ts';
import { parseScore } from '../../../parts/datatypes/sorted-sets/score-text.ts';
import type { SortedSet } from '../../../parts/datatypes/sorted-sets/sorted-sets.ts';
import { throwReply } from '../access/collection-keys.ts';
import { fail, failSyntax, optionOf, parseInteger } from '../arguments.ts';
import { errorWithBytes } from '../replies/reply.ts';

/** Where a search command has its center and its area. */
export type SearchForm = 'position' | 'member' | 'options' | 'options-with-target';

export interface Search {
  /** Undefined if the center is a member of a key that does not exist. */
  center?: Position | undefined;
  area?: Area;
  order?: 'asc' | 'desc';
  count?: number;
  /** Whether the search stops at `count` members, instead of finding the nearest. */
  isAny?: boolean;
  /** The options that begin with WITH, in lower case. */
  readonly extras: Set<string>;
  target?: Buffer;
  storesDistances?: boolean;
}

export interface Area {
  readonly shape: Shape;
  readonly metersPerUnit: number;
}

const NOT_A_FLOAT = 'value is not a valid float';
const BAD_UNIT = 'unsupported unit provided. please use M, KM, FT, MI';
const NO_MEMBER = 'could not decode requested zset member';
/** Each member near a polygon is compared with all edges, without a pause for 1,024 members. */
const VERTICES_MAX = 10_000;
const WITHOUT_POLYGON = ['frommember', 'fromlonlat', 'byradius', 'bybox'];
export const FIRST_OPTION = { position: 6, member: 5, options: 2, 'options-with-target': 3 };

function parseDouble(word: Buffer | undefined, message = NOT_A_FLOAT): number {
  return parseScore(word as Buffer) ?? fail(message);
}

export function parseUnit(word: Buffer | undefined): number {
  return METERS_PER_UNIT.get(optionOf(word)) ?? fail(BAD_UNIT);
}

export function parsePosition(args: readonly Buffer[], at: number): Position {
  const position = { longitude: parseDouble(args[at]), latitude: parseDouble(args[at + 1]) };
  if (isOnMap(position)) return position;
  const pair = [position.longitude, position.latitude].map((degrees) => {
    if (!Number.isFinite(degrees)) return degrees < 0 ? '-inf' : 'inf';
    return Math.abs(degrees) < 1e21 ? degrees.toFixed(6) : `${BigInt(degrees)}.000000`;
  });
  return fail(`invalid longitude,latitude pair ${pair.join()}`);
}

function parseCircle(args: readonly Buffer[], at: number): Area {
  const radius = parseDouble(args[at], 'need numeric radius');
  if (radius < 0) fail('radius cannot be negative');
  const metersPerUnit = parseUnit(args[at + 1]);
  return { shape: { radius: radius * metersPerUnit }, metersPerUnit };
}

function parseBox(args: readonly Buffer[], at: number): Area {
  const width = parseDouble(args[at], 'need numeric width');
  const height = parseDouble(args[at + 1], 'need numeric height');
  if (width < 0 || height < 0) fail('height or width cannot be negative');
  const metersPerUnit = parseUnit(args[at + 2]);
  return { shape: { width: width * metersPerUnit, height: height * metersPerUnit }, metersPerUnit };
}

/** Parses `count longitude latitude …`. */
function parseVertices(args: readonly Buffer[], at: number): Position[] {
  const length = parseInteger(args[at], 'invalid number of vertices');
  if (length < 3 || at + 2 * length >= args.length) {
    fail('GEOSEARCH BYPOLYGON must have at least 3 vertices');
  }
  if (length > VERTICES_MAX) fail(`GEOSEARCH BYPOLYGON may have at most ${VERTICES_MAX} vertices`);
  return Array.from({ length }, (_, index) => parsePosition(args, at + 1 + 2 * index));
}

interface SearchContext {
  readonly form: SearchForm;
  /** Whether the command has the options STORE key and STOREDIST key. */
  readonly mayStore: boolean;
  readonly source: SortedSet | undefined;
}

export function parseSearch(args: readonly Buffer[], context: SearchContext): Search {
  const { form, mayStore, source } = context;
  const hasAreaOptions = form.startsWith('options');
  const search: Search = { extras: new Set() };
  const positionAt = (at: number) => {
    return source && positionOf(source.scoreOf(args[at] as Buffer) ?? fail(NO_MEMBER));
  };
  if (form === 'options-with-target') search.target = args[1] as Buffer;
  if (form === 'position' || (form === 'member' && source !== undefined)) {
    search.center = form === 'member' ? positionAt(2) : parsePosition(args, 2);
    search.area = parseCircle(args, FIRST_OPTION[form] - 2);
  }
  const seen = new Set<string>();
  for (let at = FIRST_OPTION[form]; at < args.length; at++) {
    const option = optionOf(args[at]);
    /** Skips the operands of the option `name` if it is here, and not after its rival. */
    const takes = (name: string, operands: number, rival = '') => {
      if (option !== name || at + operands >= args.length || seen.has(rival)) return false;
      at += operands;
      return true;
    };
    if (['withdist', 'withhash', 'withcoord'].includes(option)) search.extras.add(option);
    else if (option === 'any') search.isAny = true;
    else if (option === 'asc' || option === 'desc') search.order = option;
    else if (takes('count', 1)) search.count = parseCount(args[at]);
    else if (mayStore && (takes('store', 1) || takes('storedist', 1))) {
      search.target = args[at] as Buffer;
      search.storesDistances = option === 'storedist';
    } else if (!hasAreaOptions) failSyntax();
    else if (search.target !== undefined && option === 'storedist') search.storesDistances = true;
    else if (seen.has('bypolygon') && option !== 'bypolygon') failSyntax();
    else if (!WITHOUT_POLYGON.some((each) => seen.has(each)) && takes('bypolygon', 2)) {
      const vertices = parseVertices(args, at - 1);
      search.center = centerOfPolygon(vertices);
      search.area = { shape: { vertices }, metersPerUnit: 1 };
      at += 2 * vertices.length - 1;
    } else if (takes('frommember', 1, 'fromlonlat')) search.center = positionAt(at);
    else if (takes('fromlonlat', 2, 'frommember')) search.center = parsePosition(args, at - 1);
    else if (takes('byradius', 2, 'bybox')) search.area = parseCircle(args, at - 1);
    else if (takes('bybox', 3, 'byradius')) search.area = parseBox(args, at - 2);
    else failSyntax();
    seen.add(option);
  }
  checkCombination(search, hasAreaOptions ? { seen, name: args[0] as Buffer } : undefined);
  return search;
}

function parseCount(word: Buffer | undefined): number {
  const count = parseInteger(word);
  return count > 0 ? count : fail('COUNT must be > 0');
}

function checkCombination(
  search: Search,
  geosearch: { readonly seen: ReadonlySet<string>; readonly name: Buffer } | undefined,
): void {
  if (search.target !== undefined && search.extras.size > 0) {
    const what = geosearch ? 'GEOSEARCHSTORE' : 'STORE option in GEORADIUS';
    fail(`${what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options`);
  }
  if (geosearch !== undefined) {
    const { seen, name } = geosearch;
    const refuseWithout = (options: string) => {
      const command = name.toString('latin1');
      throwReply(errorWithBytes(`ERR exactly one of ${options} can be specified for ${command}`));
    };
    if (!seen.has('frommember') && !seen.has('fromlonlat') && !seen.has('bypolygon'))
      refuseWithout('FROMMEMBER or FROMLONLAT');
    if (search.area === undefined) refuseWithout('BYRADIUS and BYBOX');
  }
  if (search.isAny && search.count === undefined) fail('the ANY argument requires COUNT argument');
}
