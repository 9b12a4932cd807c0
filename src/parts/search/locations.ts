// The values of GEO fields, and the circles that queries search. As in Redis, a location is indexed
// as its geohash of 52 bits, so it moves to the center of a cell that is up to 0.6 m wide. Nearby
// locations have nearby geohashes, so a circle is covered by a few ranges of a field's dictionary.

import { isOnMap, METERS_PER_UNIT, type Position, scoreOf } from '../datatypes/sorted-sets/geo.ts';
import { parseNumber, refuse } from './option-reader.ts';

/** The limit of Redis. */
const LOCATION_BYTES_MAX = 128;
const LOCATION = /^([^ ,]+)[ ,][\t-\r ]*([^\t-\r ]+)[\t-\r ]*$/;

export interface Circle {
  readonly center: Position;
  readonly radiusMeters: number;
}

/** Parses `longitude,latitude` or `longitude latitude`, without checking their ranges. */
export function parseLocation(text: string): Position | undefined {
  const parts = text.length > LOCATION_BYTES_MAX ? null : LOCATION.exec(text);
  const [longitude, latitude] = parts?.slice(1).map(parseNumber) ?? [];
  return longitude === undefined || latitude === undefined ? undefined : { longitude, latitude };
}

/** Returns the geohash of a value in a document. Refuses the value if it is not on the map. */
export function encodeLocation(text: string): number {
  const position = parseLocation(text) ?? refuse('Invalid geo string');
  if (isOnMap(position)) return scoreOf(position);
  const { longitude, latitude } = position;
  return refuse(`Invalid geo coordinates: ${longitude.toFixed(6)}, ${latitude.toFixed(6)}`);
}

export function findMetersPerUnit(unit: string): number | undefined {
  return METERS_PER_UNIT.get(unit.toLowerCase());
}

/** The center may be at a pole, although the map ends at a latitude of 85 degrees. */
export function createCircle(center: Position, radiusMeters: number): Circle {
  if (Math.abs(center.longitude) > 180 || Math.abs(center.latitude) > 90) {
    refuse('Invalid GeoFilter lat/lon');
  }
  return radiusMeters > 0 ? { center, radiusMeters } : refuse('Invalid GeoFilter radius');
}
