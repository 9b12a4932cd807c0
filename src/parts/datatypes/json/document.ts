// A parsed document while one command reads or changes it. A match refers to its container, so it
// stays valid when the command changes other parts of the document.

import type { Steps } from '../steps.ts';
import { PathBudget } from './path-budget.ts';
import { isSingular, type JsonPath, type Segment } from './path-parser.ts';
import { type Match, selectInSteps } from './path-select.ts';
import {
  type Container,
  childOf,
  isContainer,
  isNumber,
  type Json,
  JsonError,
  sizeOf,
  ValueCount,
} from './value.ts';

/** A place for a value, which may be a member that does not exist yet. */
export type Place = Pick<Match, 'parent' | 'key'>;

/** Whether a write needs its path to be missing (NX), or to exist (XX). */
export type Condition = 'missing' | 'existing' | undefined;

export class JsonDocument {
  root: Json;
  isChanged = false;
  readonly budget: PathBudget;
  /** Counts the copies of values, of which a path with many matches makes many. */
  readonly #added = new ValueCount();

  constructor(root: Json, budget = new PathBudget()) {
    this.root = root;
    this.budget = budget;
  }

  select(segments: readonly Segment[]): Steps<Match[]> {
    return selectInSteps(segments, this.root, this.budget);
  }

  /** Returns the current value of a place. */
  get({ parent, key }: Place): Json | undefined {
    return parent === undefined ? this.root : childOf(parent.value as Container, key);
  }

  set({ parent, key }: Place, value: Json): void {
    this.isChanged = true;
    if (parent === undefined) this.root = value;
    else setChild(parent.value as Container, key, value);
  }

  /**
   * Returns the places that JSON.SET writes: the matches, or else the new member of an object that
   * the path names. Throws JsonError if a path without matches cannot name such a member.
   */
  *findPlaces(path: JsonPath, condition?: Condition): Steps<Place[]> {
    const { segments } = path;
    const matches = yield* this.select(segments);
    if (condition === 'existing' || (matches.length > 0 && condition === undefined)) return matches;
    if (!segments.every(isSingular)) throw new JsonError('Err wrong static path');
    if (matches.length > 0) return [];
    if (segments.at(-1)?.selectors[0]?.kind === 'index') {
      throw new JsonError('ERR array index out of range');
    }
    return yield* this.findNewMember(path);
  }

  /** Returns the place that a path without matches names in an existing object, if there is any. */
  *findNewMember({ segments }: JsonPath): Steps<Place[]> {
    const last = segments.at(-1)?.selectors[0];
    if (last?.kind !== 'name' || !segments.every(isSingular)) return [];
    const [parent] = yield* this.select(segments.slice(0, -1));
    return parent?.value instanceof Map ? [{ parent, key: last.name }] : [];
  }

  /** Stores a value at each place. No two places share a container. */
  *assign(places: readonly Place[], value: Json): Steps<void> {
    for (const [index, place] of places.entries()) {
      this.set(place, index === 0 ? value : yield* this.copy(value));
    }
  }

  /** Applies a merge patch (RFC 7396) to each place. A new member gets the patch as it is. */
  *merge(places: readonly Place[], patch: Json): Steps<void> {
    for (const place of places) {
      const current = this.get(place);
      // The patch of an enclosing match may have deleted this match.
      if (current === undefined && 'value' in place) continue;
      this.set(
        place,
        yield* current === undefined ? this.copy(patch) : this.#patch(current, patch),
      );
    }
  }

  *#patch(target: Json, patch: Json): Steps<Json> {
    if (!(patch instanceof Map)) return yield* this.copy(patch);
    const merged = target instanceof Map ? target : new Map<string, Json>();
    if (this.#countAdded(merged)) yield;
    for (const [name, value] of patch) {
      if (this.budget.spend(1)) yield;
      if (value === null) merged.delete(name);
      else merged.set(name, yield* this.#patch(merged.get(name) ?? null, value));
    }
    return merged;
  }

  *copy(value: Json): Steps<Json> {
    if (this.#countAdded(value)) yield;
    if (!isContainer(value)) return value;
    const copy: Container = Array.isArray(value) ? [] : new Map();
    for (const [key, child] of value.entries()) setChild(copy, key, yield* this.copy(child));
    return copy;
  }

  /** Counts the value, and returns whether to yield. */
  #countAdded(value: Json): boolean {
    this.#added.add(value);
    this.#added.check();
    return this.#added.takeStep();
  }

  /** Removes values below the root. Returns their number, without those inside removed values. */
  *remove(matches: readonly Match[]): Steps<number> {
    const outermost = yield* this.#findOutermost(matches);
    for (const [container, keys] of yield* this.#groupKeys(outermost)) {
      this.isChanged = true;
      if (this.budget.spend(keys.size)) yield;
      if (Array.isArray(container)) removeIndexes(container, keys);
      else for (const key of keys) container.delete(key as string);
    }
    return outermost.length;
  }

  /** Empties containers and sets numbers to 0. Returns the number of values that have changed. */
  *clear(matches: readonly Match[]): Steps<number> {
    let count = 0;
    for (const match of yield* this.#findOutermost(matches)) {
      if (this.budget.spend(1)) yield;
      const empty = emptied(match.value);
      if (empty === undefined) continue;
      this.set(match, empty);
      count++;
    }
    return count;
  }

  /** Drops repeated matches, and those that lie within other matches. */
  *#findOutermost(matches: readonly Match[]): Steps<readonly Match[]> {
    if (matches.length < 2) return matches;
    const selected = new Set<Json>();
    for (const { value } of matches) {
      if (this.budget.spend(1)) yield;
      if (isContainer(value)) selected.add(value);
    }
    const unseen = yield* this.#groupKeys(matches);
    const outermost: Match[] = [];
    for (const match of matches) {
      let outer = match.parent;
      for (; outer !== undefined && !selected.has(outer.value); outer = outer.parent) {
        if (this.budget.spend(1)) yield;
      }
      const isFirst = unseen.get(match.parent?.value as Container)?.delete(match.key);
      if (outer === undefined && isFirst) outermost.push(match);
    }
    return outermost;
  }

  *#groupKeys(matches: readonly Match[]): Steps<Map<Container, Set<Match['key']>>> {
    const groups = new Map<Container, Set<Match['key']>>();
    for (const { parent, key } of matches) {
      if (this.budget.spend(1)) yield;
      const container = parent?.value as Container;
      groups.set(container, (groups.get(container) ?? new Set<Match['key']>()).add(key));
    }
    return groups;
  }
}

function setChild(container: Container, key: Match['key'], value: Json): void {
  if (Array.isArray(container)) container[key as number] = value;
  else container.set(key as string, value);
}

function removeIndexes(array: Json[], indexes: ReadonlySet<Match['key']>): void {
  let length = 0;
  for (let index = 0; index < array.length; index++) {
    if (!indexes.has(index)) array[length++] = array[index] as Json;
  }
  array.length = length;
}

/** Returns undefined if the value is empty already, or has no empty form. */
function emptied(value: Json): Json | undefined {
  if (isNumber(value)) return Number(value) === 0 ? undefined : 0n;
  if (!isContainer(value) || sizeOf(value) === 0) return undefined;
  return Array.isArray(value) ? [] : new Map();
}
