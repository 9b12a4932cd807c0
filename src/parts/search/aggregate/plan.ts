// Resolves the names in the steps of an aggregation, and turns the steps into stages.
//
// A row is an array of cells, and each property has a slot in it. A property that is defined again
// gets a new slot, so the computations of a row can be repeated when its document has changed.
//
// Documents are read as late as possible: before the first stage that uses a value which the index
// may not hold. So `LOAD * SORTBY 1 @price MAX 10` reads ten documents.

import type { IndexDefinition } from '../definition.ts';
import { abbreviate, refuse } from '../option-reader.ts';
import { KEY_NAME } from '../result-values.ts';
import { parseFieldPath } from '../schema-field.ts';
import type { AggregateRequest, Arrangement, Loaded, Step } from './aggregate-request.ts';
import { compileExpression, type Evaluator } from './evaluator.ts';
import { parseReducer, type Reducer } from './reducers.ts';
import { type Input, isAlwaysHeld, type Origin } from './row-loader.ts';

/** Each property takes a cell in every row. */
export const PROPERTIES_MAX = 2_048;
/** If more documents than this stop matching while a sorted page is read, the page is not full. */
const SPARE_ROWS = 64;
const SCORE_NAME = '__score';

/** APPLY writes its result into a slot, and FILTER has none. */
export interface Computation {
  readonly kind: 'compute';
  readonly evaluate: Evaluator;
  readonly slot: number | undefined;
}

/** Reads the documents of the rows that lack one of the slots, until `count` rows have passed. */
export interface Reading {
  readonly kind: 'read';
  readonly slots: readonly number[];
  readonly count: number;
  /** The earlier stages, which are repeated for a document that has changed. */
  readonly computations: readonly Computation[];
}

/** Passes on the first `count` rows of an order. */
export interface Sorting {
  readonly kind: 'sort';
  readonly keys: readonly { readonly slot: number; readonly sign: 1 | -1 }[];
  readonly count: number;
}

/** Its rows have the values of `slots`, and then the results of the reducers. */
export interface Grouping {
  readonly kind: 'group';
  readonly slots: readonly number[];
  readonly reducers: readonly Reducer[];
}

export type Stage =
  | Computation
  | Reading
  | Sorting
  | Grouping
  | { readonly kind: 'skip'; readonly count: number }
  | { readonly kind: 'take'; readonly count: number; readonly countsAll: boolean };

export interface Plan {
  readonly definition: IndexDefinition;
  readonly request: AggregateRequest;
  /** The cells that a row gets from the index or its document, and the number of all its cells. */
  readonly inputs: readonly Input[];
  readonly width: number;
  readonly stages: readonly Stage[];
  /** The slot of each property that the reply shows, in the order of their first mention. */
  readonly columns: ReadonlyMap<string, number>;
  /** For `LOAD *` on hashes, the slot with the names and values of all fields. */
  readonly hashSlot: number | undefined;
}

/** A step whose names are resolved, with the slots that it uses. */
interface BoundStep {
  readonly stage: Computation | Grouping | (Arrangement & Pick<Sorting, 'keys'>);
  readonly slots: readonly number[];
}

export function planAggregation(definition: IndexDefinition, request: AggregateRequest): Plan {
  const documents = new Scope(definition);
  const { dialect, hasScores, probes } = request.search;
  for (const [probe, { distanceName = '' }] of probes.entries()) {
    documents.define(distanceName, { kind: 'distance', probe });
  }
  if (hasScores) documents.define(SCORE_NAME, { kind: 'score' });
  let scope = documents;
  const steps: BoundStep[] = [];
  for (const step of request.steps) {
    if (step.kind === 'load') for (const each of step.loaded) scope.load(each);
    else if (step.kind === 'load-all') scope.loadAll();
    else if (step.kind === 'group') {
      const groups = new Scope(undefined);
      steps.push(bindGroup(step, scope, groups));
      scope = groups;
    } else steps.push(bindStep(step, scope));
  }
  const { columns, hashSlot } = scope;
  const groupAt = steps.findIndex(({ stage }) => stage.kind === 'group');
  const shown = [...columns.values(), ...(hashSlot === undefined ? [] : [hashSlot])];
  // The slots of documents that each step uses, and then those that the reply shows.
  const uses = groupAt < 0 ? [...steps, { slots: shown }] : steps.slice(0, groupAt + 1);
  const used = new Set(uses.flatMap(({ slots }) => slots));
  const inputs = documents.inputs.filter(({ slot }) => used.has(slot));
  const unheld = inputs.filter(({ origin }) => !isAlwaysHeld(definition, origin, dialect));
  const builder = new StageBuilder(request, new Set(unheld.map(({ slot }) => slot)));
  for (const [at, { stage }] of steps.entries()) {
    builder.read(uses[at]?.slots ?? []);
    if (stage.kind !== 'arrange') builder.stages.push(stage);
    else builder.arrange(stage, uses.slice(at + 1));
  }
  builder.read(uses[steps.length]?.slots ?? []);
  const { stages } = builder;
  return { definition, request, inputs, width: documents.width, stages, columns, hashSlot };
}

function bindStep(
  step: Extract<Step, { kind: 'apply' | 'filter' | 'arrange' }>,
  scope: Scope,
): BoundStep {
  if (step.kind === 'arrange') {
    const keys = step.sortKeys.map(({ name, isDescending }) => ({
      slot: scope.find(name) ?? refuse(`Property \`${abbreviate(name)}\` not loaded nor in schema`),
      sign: isDescending ? (-1 as const) : (1 as const),
    }));
    return { stage: { ...step, keys }, slots: step.count > 0 ? keys.map(({ slot }) => slot) : [] };
  }
  const slots: number[] = [];
  const evaluate = compileExpression(step.expression, collectSlots(scope, slots));
  const slot = step.kind === 'apply' ? scope.define(step.name) : undefined;
  return { stage: { kind: 'compute', evaluate, slot }, slots };
}

function bindGroup(step: Extract<Step, { kind: 'group' }>, scope: Scope, groups: Scope): BoundStep {
  const keySlots = step.names.map(
    (name) => scope.find(name) ?? refuse(`No such property \`${abbreviate(name)}\``),
  );
  const slots = [...keySlots];
  const reducers = step.reductions.map(({ reducer, words }) =>
    parseReducer(reducer, words, collectSlots(scope, slots)),
  );
  for (const name of [...step.names, ...step.reductions.map((each) => each.name)]) {
    if (groups.columns.has(name))
      refuse(`Property \`${abbreviate(name)}\` specified more than once`);
    groups.define(name);
  }
  return { stage: { kind: 'group', slots: keySlots, reducers }, slots };
}

/** Returns a function that finds the slot of a property, and adds it to `slots`. */
function collectSlots(scope: Scope, slots: number[]): (name: string) => number {
  return (name) => {
    const slot =
      scope.find(name) ?? refuse(`Property \`${abbreviate(name)}\` not loaded nor in pipeline`);
    slots.push(slot);
    return slot;
  };
}

/** The properties of the documents, or of the groups of one GROUPBY. */
class Scope {
  readonly columns = new Map<string, number>();
  readonly inputs: Input[] = [];
  width = 0;
  hashSlot: number | undefined;
  /** Undefined for groups. */
  readonly #definition: IndexDefinition | undefined;
  /** The SORTABLE fields that were used without LOAD, and so have their normalized values. */
  readonly #normalized = new Set<string>();

  constructor(definition: IndexDefinition | undefined) {
    this.#definition = definition;
  }

  define(name: string, origin?: Origin): number {
    const slot = this.#addSlot(origin);
    this.columns.set(name, slot);
    this.#normalized.delete(name);
    return slot;
  }

  /** A field of the index needs no LOAD. After `LOAD *`, no field of a hash does. */
  find(name: string): number | undefined {
    if (this.columns.has(name) || this.#definition === undefined) return this.columns.get(name);
    const field = this.#definition.fieldsByName.get(name);
    if (field?.flags.has('SORTABLE') && this.hashSlot === undefined) {
      this.define(name, { kind: 'sort-value', field });
      this.#normalized.add(name);
    } else if (field !== undefined || name === KEY_NAME || this.hashSlot !== undefined) {
      this.load({ identifier: name, name });
    }
    return this.columns.get(name);
  }

  /** As in Redis, it keeps a property that has been loaded or computed. */
  load({ identifier, name }: Loaded): void {
    const { fieldsByName, keyType } = this.#requireDocuments();
    if (this.columns.has(name) && !this.#normalized.has(name)) return;
    const field = fieldsByName.get(identifier);
    if (field !== undefined) this.define(name, { kind: 'field', field });
    else if (identifier === KEY_NAME) this.define(name, { kind: 'key' });
    else {
      const isPath = keyType === 'json' && identifier.startsWith('$');
      const location = { identifier, path: isPath ? parseFieldPath(identifier) : undefined };
      this.define(name, { kind: 'unindexed', location });
    }
  }

  loadAll(): void {
    if (this.#requireDocuments().keyType === 'json') this.define('$', { kind: 'document' });
    else {
      this.hashSlot ??= this.#addSlot({ kind: 'document' });
      for (const name of this.#normalized) this.load({ identifier: name, name });
    }
  }

  #addSlot(origin: Origin | undefined): number {
    if (this.width === PROPERTIES_MAX) {
      refuse(`ERR a row may have ${PROPERTIES_MAX} properties. Load or compute fewer.`);
    }
    if (origin !== undefined) this.inputs.push({ slot: this.width, origin });
    return this.width++;
  }

  #requireDocuments(): IndexDefinition {
    return this.#definition ?? refuse('LOAD cannot be applied after projectors or reducers');
  }
}

class StageBuilder {
  readonly stages: Stage[] = [];
  readonly #request: AggregateRequest;
  /** The slots that may be unread in the rows that leave the last stage. */
  readonly #unread: Set<number>;

  constructor(request: AggregateRequest, unread: Set<number>) {
    this.#request = request;
    this.#unread = unread;
  }

  read(wanted: readonly number[], count = Number.POSITIVE_INFINITY): void {
    const slots = wanted.filter((slot) => this.#unread.delete(slot));
    if (slots.length === 0) return;
    const computations = this.stages.filter((stage) => stage.kind === 'compute');
    this.stages.push({ kind: 'read', slots, count, computations });
  }

  /**
   * Reads the documents of the page, if the later steps need them. A document may have changed
   * meanwhile, so spare rows take the place of those that fail, and the page is sorted again. A
   * cursor keeps the first order, because it could not hold all its documents.
   */
  arrange(
    { count, keys, offset }: Arrangement & Pick<Sorting, 'keys'>,
    later: readonly Pick<BoundStep, 'slots'>[],
  ): void {
    const { stages } = this;
    const { cursor, isCounted } = this.#request;
    const wanted = later.flatMap(({ slots }) => slots).filter((slot) => this.#unread.has(slot));
    const isSorted = keys.length > 0 && count > 0;
    const isRead = wanted.length > 0;
    if (isSorted)
      stages.push({ kind: 'sort', keys, count: offset + count + (isRead ? SPARE_ROWS : 0) });
    if (offset > 0) stages.push({ kind: 'skip', count: offset });
    this.read(wanted, count);
    stages.push({ kind: 'take', count, countsAll: isCounted || count === 0 });
    if (isSorted && isRead && cursor === undefined) stages.push({ kind: 'sort', keys, count });
  }
}
