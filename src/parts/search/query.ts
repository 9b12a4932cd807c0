// The syntax tree of a query. Its parameters are substituted, its fields are resolved, and its
// words and tags are normalized, so it can run on any index with the same definition.

import type { Circle } from './locations.ts';
import type { Field, VectorField } from './schema-field.ts';
import type { Scoring } from './scorers.ts';
import type { Vector } from './vectors.ts';

/** A word or a tag with wildcards. */
export interface Pattern {
  /** All values that match begin with this text. */
  readonly prefix: string;
  matches(value: string): boolean;
}

export interface Bound {
  readonly value: number;
  readonly isExclusive: boolean;
}

/** How close to each other the words of an intersection must be. */
export interface Proximity {
  /** How many other words may lie between them. */
  readonly slop: number;
  readonly isOrdered: boolean;
}

/** A vector from which the distances of documents are measured. */
export interface VectorProbe {
  readonly field: VectorField;
  readonly vector: Vector;
  /** The name under which results show the distance. */
  readonly distanceName: string | undefined;
}

export interface NearestNeighbors extends VectorProbe {
  readonly count: number;
}

export type Clause =
  | { readonly kind: 'all' | 'none' }
  | {
      readonly kind: 'word';
      readonly fields: FieldSet;
      readonly word: string;
      readonly isStemmed: boolean;
    }
  | { readonly kind: 'pattern'; readonly fields: FieldSet; readonly pattern: Pattern }
  | { readonly kind: 'phrase'; readonly fields: FieldSet; readonly words: readonly string[] }
  | { readonly kind: 'tags'; readonly field: Field; readonly tags: readonly (string | Pattern)[] }
  | { readonly kind: 'range'; readonly field: Field; readonly min: Bound; readonly max: Bound }
  | { readonly kind: 'circle'; readonly field: Field; readonly circle: Circle }
  | { readonly kind: 'missing'; readonly field: Field }
  | { readonly kind: 'vector-range'; readonly probe: VectorProbe; readonly radius: number }
  | { readonly kind: 'and'; readonly children: readonly Clause[]; readonly proximity: Proximity }
  | { readonly kind: 'or'; readonly children: readonly Clause[] }
  | { readonly kind: 'not' | 'optional'; readonly child: Clause }
  | { readonly kind: 'weighted'; readonly child: Clause; readonly weight: number };

/** The fields in which a word may occur. */
export type FieldSet = ReadonlySet<Field>;

export interface Query {
  readonly filter: Clause;
  readonly nearest: NearestNeighbors | undefined;
  readonly scoring: Scoring;
}

export const ANY_PROXIMITY: Proximity = { slop: Number.POSITIVE_INFINITY, isOrdered: false };

export function isAbove(value: number, min: Bound): boolean {
  return min.isExclusive ? value > min.value : value >= min.value;
}

export function isBelow(value: number, max: Bound): boolean {
  return max.isExclusive ? value < max.value : value <= max.value;
}

/** Returns the probes whose distances the results show, beginning with that of KNN. */
export function listNamedProbes({ filter, nearest }: Query): VectorProbe[] {
  const probes: VectorProbe[] = nearest === undefined ? [] : [nearest];
  const visit = (clause: Clause): void => {
    if ('children' in clause) clause.children.forEach(visit);
    else if ('child' in clause) visit(clause.child);
    else if ('probe' in clause && clause.probe.distanceName !== undefined)
      probes.push(clause.probe);
  };
  visit(filter);
  return probes;
}
