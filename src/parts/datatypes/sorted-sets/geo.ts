// Positions on the earth as scores of a sorted set, compatible with Redis. The map is divided into
// 2^26 × 2^26 cells, and a score interleaves the bits of a cell's column and row. So each cell of a
// coarser grid is one range of scores, and a search reads the nine cells around its center.

export interface Position {
  readonly longitude: number;
  readonly latitude: number;
}

/** The area of a search: a circle or a box in meters, or a polygon. */
export type Shape =
  | { readonly radius: number }
  | { readonly width: number; readonly height: number }
  | { readonly vertices: readonly Position[] };

export const METERS_PER_UNIT: ReadonlyMap<string, number> = new Map([
  ['m', 1],
  ['km', 1000],
  ['ft', 0.3048],
  ['mi', 1609.34],
]);

const LONGITUDE_MAX = 180;
/** The limit of the Web Mercator projection. */
const LATITUDE_MAX = 85.05112878;
/** The number of bits of a column or row in a score. */
const BITS = 26;
const EARTH_RADIUS_METERS = 6372797.560856;
const HALF_EQUATOR_METERS = 20037726.37;
const RADIANS_PER_DEGREE = Math.PI / 180;
/** A circle is widened by this angle, about 6 cm, so that rounding loses no cell at its edge. */
const MARGIN_RADIANS = 1e-8;
const BASE32 = '0123456789bcdefghjkmnpqrstuvwxyz';

export function isOnMap({ longitude, latitude }: Position): boolean {
  return Math.abs(longitude) <= LONGITUDE_MAX && Math.abs(latitude) <= LATITUDE_MAX;
}

/** Returns the column or row of a coordinate between -`limit` and `limit`. */
function cellOf(coordinate: number, limit: number, bits: number): number {
  return Math.trunc(((coordinate + limit) / (2 * limit)) * 2 ** bits);
}

/** Returns the coordinate at which a column or row begins. */
function edgeOf(cell: number, limit: number, bits: number): number {
  return -limit + (cell / 2 ** bits) * (2 * limit);
}

function interleave(column: number, row: number): number {
  let score = 0;
  // The eastern and northern edges of the map lie in the cell 2^26, which has one more bit.
  for (let bit = BITS; bit >= 0; bit--) {
    score = 4 * score + 2 * ((column >> bit) & 1) + ((row >> bit) & 1);
  }
  return score;
}

/** Returns the 16 even bits of a 32-bit word. */
function evenBits(word: number): number {
  let bits = word & 0x55555555;
  bits = (bits | (bits >> 1)) & 0x33333333;
  bits = (bits | (bits >> 2)) & 0x0f0f0f0f;
  bits = (bits | (bits >> 4)) & 0x00ff00ff;
  return (bits | (bits >> 8)) & 0xffff;
}

export function scoreOf({ longitude, latitude }: Position): number {
  return interleave(cellOf(longitude, LONGITUDE_MAX, BITS), cellOf(latitude, LATITUDE_MAX, BITS));
}

/** Returns the center of a score's cell. Any score has a position, because ZADD can write it. */
export function positionOf(score: number): Position {
  const whole = Math.trunc(score);
  const high = Math.floor(whole / 2 ** 32) >>> 0;
  const low = whole >>> 0;
  const centerOf = (shift: number, limit: number) => {
    const cell = evenBits(high >>> shift) * 2 ** 16 + evenBits(low >>> shift);
    const center = (edgeOf(cell, limit, BITS) + edgeOf(cell + 1, limit, BITS)) / 2;
    return Math.max(-limit, Math.min(center, limit));
  };
  return { longitude: centerOf(1, LONGITUDE_MAX), latitude: centerOf(0, LATITUDE_MAX) };
}

/** Returns the standard geohash, whose latitudes reach the poles. Its last digit is always 0. */
export function geohashOf({ longitude, latitude }: Position): string {
  const bits = interleave(cellOf(longitude, LONGITUDE_MAX, BITS), cellOf(latitude, 90, BITS));
  const digitAt = (at: number) => BASE32[Math.floor(bits / 2 ** (2 * BITS - 5 * (at + 1))) % 32];
  return `${Array.from({ length: 10 }, (_, at) => digitAt(at)).join('')}0`;
}

/** Returns the distance in meters by the haversine formula. */
export function distanceBetween(a: Position, b: Position): number {
  const from = a.latitude * RADIANS_PER_DEGREE;
  const to = b.latitude * RADIANS_PER_DEGREE;
  const east = Math.sin((b.longitude * RADIANS_PER_DEGREE - a.longitude * RADIANS_PER_DEGREE) / 2);
  if (east === 0) return EARTH_RADIUS_METERS * Math.abs(to - from);
  const north = Math.sin((to - from) / 2);
  const haversine = north * north + Math.cos(from) * Math.cos(to) * east * east;
  // Between antipodes, rounding can make the haversine greater than 1.
  return 2 * EARTH_RADIUS_METERS * Math.asin(Math.sqrt(Math.min(haversine, 1)));
}

/** Returns the distance of a position from the center, or undefined if it is outside the shape. */
export function distanceWithin(center: Position, shape: Shape, position: Position) {
  if ('vertices' in shape) {
    return isInside(shape.vertices, position) ? distanceBetween(center, position) : undefined;
  }
  if ('radius' in shape) {
    const distance = distanceBetween(center, position);
    return distance > shape.radius ? undefined : distance;
  }
  const corner = { longitude: center.longitude, latitude: position.latitude };
  if (distanceBetween(corner, center) > shape.height / 2) return undefined;
  if (distanceBetween(position, corner) > shape.width / 2) return undefined;
  return distanceBetween(center, position);
}

/** Counts the edges east of a position. An edge is a straight line in longitude and latitude. */
function isInside(vertices: readonly Position[], { longitude, latitude }: Position): boolean {
  let crossings = 0;
  let from = vertices.at(-1) as Position;
  for (const to of vertices) {
    if (from.latitude > latitude !== to.latitude > latitude) {
      const east = (from.longitude - to.longitude) * (latitude - to.latitude);
      if (longitude < east / (from.latitude - to.latitude) + to.longitude) crossings++;
    }
    from = to;
  }
  return crossings % 2 === 1;
}

/** Returns the position above the mean of the vertices in space. */
export function centerOfPolygon(vertices: readonly Position[]): Position {
  let x = 0;
  let y = 0;
  let z = 0;
  for (const { longitude, latitude } of vertices) {
    const east = longitude * RADIANS_PER_DEGREE;
    const north = latitude * RADIANS_PER_DEGREE;
    x += Math.cos(north) * Math.cos(east);
    y += Math.cos(north) * Math.sin(east);
    z += Math.sin(north);
  }
  return {
    longitude: Math.atan2(y, x) / RADIANS_PER_DEGREE,
    latitude: Math.atan2(z, Math.hypot(x, y)) / RADIANS_PER_DEGREE,
  };
}

/** Returns the cells of the finest grid in which a polygon spans at most three columns and rows. */
function scoreRangesOfPolygon(vertices: readonly Position[]): (readonly [number, number])[] {
  const spanOf = (coordinate: keyof Position, limit: number) => {
    const cells = vertices.map((vertex) => cellOf(vertex[coordinate], limit, BITS));
    return [
      cells.reduce((a, b) => Math.min(a, b)),
      cells.reduce((a, b) => Math.max(a, b)),
    ] as const;
  };
  const [west, east] = spanOf('longitude', LONGITUDE_MAX);
  const [south, north] = spanOf('latitude', LATITUDE_MAX);
  let shift = 0;
  while ((east >> shift) - (west >> shift) > 2 || (north >> shift) - (south >> shift) > 2) shift++;
  const ranges: (readonly [number, number])[] = [];
  for (let column = west >> shift; column <= east >> shift; column++) {
    for (let row = south >> shift; row <= north >> shift; row++) {
      const cell = interleave(column, row);
      ranges.push([cell * 4 ** shift, (cell + 1) * 4 ** shift]);
    }
  }
  return ranges;
}

/**
 * Returns disjoint ranges of scores that contain a circle. Each excludes its end. Unlike the nine
 * cells of Redis, they also contain a circle around a pole, and the edges of the map.
 */
export function scoreRangesOfCircle(center: Position, radiusMeters: number): [number, number][] {
  const angle = radiusMeters / EARTH_RADIUS_METERS + MARGIN_RADIANS;
  const halfHeight = angle / RADIANS_PER_DEGREE;
  const south = Math.max(center.latitude - halfHeight, -LATITUDE_MAX);
  const north = Math.min(center.latitude + halfHeight, LATITUDE_MAX);
  if (south > north) return [];
  const containsPole = Math.abs(center.latitude) + halfHeight >= 90;
  const sine = Math.sin(angle) / Math.cos(center.latitude * RADIANS_PER_DEGREE);
  const halfWidth = containsPole || sine >= 1 ? 360 : Math.asin(sine) / RADIANS_PER_DEGREE;
  // The parts beyond the antimeridian appear on the other side of the map.
  const ranges = [-360, 0, 360].flatMap((turn) => {
    const west = Math.max(center.longitude + turn - halfWidth, -LONGITUDE_MAX);
    const east = Math.min(center.longitude + turn + halfWidth, LONGITUDE_MAX);
    if (west > east) return [];
    return scoreRangesOfPolygon([
      { longitude: west, latitude: south },
      { longitude: east, latitude: north },
    ]);
  });
  const merged: [number, number][] = [];
  for (const [start, end] of ranges.sort(([one], [other]) => one - other)) {
    const last = merged.at(-1);
    if (last !== undefined && start <= last[1]) last[1] = Math.max(last[1], end);
    else merged.push([start, end]);
  }
  return merged;
}

/** The offsets of the cells around a center, in the order in which Redis reports their members. */
const NEIGHBORS = [
  [0, 0],
  [0, 1],
  [0, -1],
  [1, 0],
  [-1, 0],
  [1, 1],
  [-1, 1],
  [1, -1],
  [-1, -1],
] as const;

/** Returns ranges of scores that contain the whole shape. Each excludes its end. */
export function scoreRangesOf(center: Position, shape: Shape): (readonly [number, number])[] {
  if ('vertices' in shape) return scoreRangesOfPolygon(shape.vertices);
  const isCircle = 'radius' in shape;
  const halfWidth = isCircle ? shape.radius : shape.width / 2;
  const halfHeight = isCircle ? shape.radius : shape.height / 2;
  const north = halfHeight / EARTH_RADIUS_METERS / RADIANS_PER_DEGREE;
  // The shape spans the most degrees of longitude on the side that faces the pole.
  const widest = center.latitude + (center.latitude < 0 ? -north : north);
  const east = halfWidth / EARTH_RADIUS_METERS / Math.cos(widest * RADIANS_PER_DEGREE);
  const axesAt = (bits: number) =>
    [
      new Axis(center.longitude, east / RADIANS_PER_DEGREE, { limit: LONGITUDE_MAX, bits }),
      new Axis(center.latitude, north, { limit: LATITUDE_MAX, bits }),
    ] as const;
  let bits = bitsFor(isCircle ? shape.radius : Math.hypot(halfWidth, halfHeight), center.latitude);
  if (bits > 1 && !axesAt(bits).every((axis) => axis.isCovered)) bits--;
  const [x, y] = axesAt(bits);
  const needed = NEIGHBORS.filter(([dx, dy]) => bits === 1 || (x.needs(dx) && y.needs(dy)));
  const cells = new Set(needed.map(([dx, dy]) => interleave(x.cellAt(dx), y.cellAt(dy))));
  const size = 4 ** (BITS - bits);
  return [...cells].map((cell) => [cell * size, (cell + 1) * size]);
}

/** Returns the precision of a grid whose cells are somewhat larger than the radius. */
function bitsFor(radius: number, latitude: number): number {
  if (radius === 0) return BITS;
  let bits = -1;
  for (let span = radius; span < HALF_EQUATOR_METERS; span *= 2) bits++;
  // Cells become narrow near the poles.
  if (Math.abs(latitude) > 66) bits--;
  if (Math.abs(latitude) > 80) bits--;
  return Math.max(1, Math.min(bits, BITS));
}

interface Grid {
  readonly limit: number;
  readonly bits: number;
}

/** The columns or rows around the center of a search, which extends `reach` degrees both ways. */
class Axis {
  readonly #low: number;
  readonly #high: number;
  readonly #grid: Grid;
  readonly #cell: number;

  constructor(center: number, reach: number, grid: Grid) {
    this.#low = center - reach;
    this.#high = center + reach;
    this.#grid = grid;
    this.#cell = cellOf(center, grid.limit, grid.bits);
  }

  /** Whether the center's cell and its two neighbors contain the search. */
  get isCovered(): boolean {
    return this.#edge(this.cellAt(1) + 1) >= this.#high && this.#edge(this.cellAt(-1)) <= this.#low;
  }

  /** Returns the cell at an offset from the center's cell. The grid wraps around. */
  cellAt(offset: number): number {
    return offset === 0 ? this.#cell : (this.#cell + offset) & (2 ** this.#grid.bits - 1);
  }

  needs(offset: number): boolean {
    if (offset < 0) return this.#edge(this.#cell) >= this.#low;
    return offset === 0 || this.#edge(this.#cell + 1) <= this.#high;
  }

  #edge(cell: number): number {
    return edgeOf(cell, this.#grid.limit, this.#grid.bits);
  }
}
