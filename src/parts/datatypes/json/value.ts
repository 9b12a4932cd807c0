// A JSON value in memory. The values of JSON.parse() would not do: they round integers above 2^53,
// turn 1.0 into 1, and move numeric keys to the front. So an integer is a bigint, a float is a
// number, and an object is a Map.

import { commandLimits } from '../command-memory.ts';

export type Json = null | boolean | string | bigint | number | Container;
export type Container = Json[] | JsonObject;
export type JsonObject = Map<string, Json>;

/** A text, path or operation is refused. The message is the error reply, as Redis words it. */
export class JsonError extends Error {}

/** The most arrays and objects that may enclose each other, as in Redis. */
export const DEPTH_MAX = 127;

/** A step of a parser, printer or path handles this many values, in about a millisecond. */
export const STEP_VALUES = 4096;

/** A container takes as much memory as this many other values, and as an element of a hash. */
const CONTAINER_WEIGHT = 4;

/** Counts the values of a document, so that no document outgrows the memory of a command. */
export class ValueCount {
  #weight = 0;
  #stepEnd = STEP_VALUES;

  add(value: Json): void {
    this.#weight += isContainer(value) ? CONTAINER_WEIGHT : 1;
  }

  /** Returns true once after each step's worth of values. */
  takeStep(): boolean {
    if (this.#weight < this.#stepEnd) return false;
    this.#stepEnd = this.#weight + STEP_VALUES;
    return true;
  }

  /** Throws if the values are too many for one document. */
  check(): void {
    const valuesMax = CONTAINER_WEIGHT * commandLimits().elementsMax;
    if (this.#weight <= valuesMax) return;
    throw new JsonError(
      `ERR the document has more than ${valuesMax} values, of which an array or object counts ` +
        `${CONTAINER_WEIGHT}. Split it into several keys, or raise --memory.`,
    );
  }
}

export function isContainer(value: Json | undefined): value is Container {
  return typeof value === 'object' && value !== null;
}

export function isNumber(value: Json | undefined): value is bigint | number {
  return typeof value === 'bigint' || typeof value === 'number';
}

export function sizeOf(container: Container): number {
  return Array.isArray(container) ? container.length : container.size;
}

/** Returns the name that JSON.TYPE gives the value. */
export function typeNameOf(value: Json): string {
  if (value === null) return 'null';
  if (typeof value === 'bigint') return 'integer';
  return Array.isArray(value) ? 'array' : typeof value;
}

/** Compares two values regardless of the order of keys. */
export function isEqual(
  a: Json,
  b: Json,
  isSameScalar: (a: Json, b: Json) => boolean,
  budget: { charge(work: number): void },
): boolean {
  budget.charge(1);
  if (!isContainer(a)) return !isContainer(b) && isSameScalar(a, b);
  if (!isContainer(b) || Array.isArray(a) !== Array.isArray(b)) return false;
  if (sizeOf(a) !== sizeOf(b)) return false;
  for (const [key, child] of a.entries()) {
    const other = childOf(b, key);
    if (other === undefined || !isEqual(child, other, isSameScalar, budget)) return false;
  }
  return true;
}

export function childOf(container: Container, key: string | number): Json | undefined {
  return Array.isArray(container) ? container[key as number] : container.get(key as string);
}
