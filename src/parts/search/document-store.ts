// The documents of an index, and the inverted lists that lead from a term to its documents.
//
//   Dictionary: value ──► Term ──► postings: the documents that have the term
//   Document.termIds:     [end of field 0, end of field 1, …, ids of field 0 …, ids of field 1 …]
//
// Postings tell exactly which documents have a term. Phrases and scores use the term ids of each
// document, which are in the order of its text, so postings need neither positions nor frequencies.
//
// Queries pause, and writes continue meanwhile. So documents are immutable and have versions: a
// write adds a document and retires its predecessor, and a snapshot sees the documents of one
// version. A retired document is reclaimed once no snapshot sees it. Postings keep its empty shell
// until half of their entries are such shells.

import { LinkedList } from '../../base/lists/linked-list.ts';
import { STEP_ELEMENTS, type Steps } from '../datatypes/steps.ts';
import type { Analysis, Token, Value } from './analysis.ts';
import type { IndexDefinition } from './definition.ts';
import { Dictionary } from './dictionary.ts';
import { FOOTPRINTS, measureDocument, measureValue } from './footprints.ts';
import type { Field } from './schema-field.ts';
import type { DocumentBitmap } from './selection/document-bitmap.ts';
import { DocumentTable, NO_NUMBER } from './selection/document-table.ts';
import { PostingsBitmaps } from './selection/postings-bitmaps.ts';
import type { Vector } from './vectors.ts';
import { detach, findStem } from './words.ts';

/** The id of the token between two texts of an array. No term has it. */
export const GAP_ID = 0;
/** As in Redis, shorter words are indexed without a stem. */
const STEMMED_BYTES_MIN = 4;
const NEVER = Number.POSITIVE_INFINITY;
const NOTHING: readonly never[] = [];

export interface Document {
  key: string;
  termIds: readonly number[];
  vectors: readonly (Vector | undefined)[];
  sortValues: readonly (Value | undefined)[];
  fingerprints: Analysis['fingerprints'];
  inexactFields: Analysis['inexactFields'];
  /** The number of its words, each multiplied by the weight of its field. */
  length: number;
  readonly score: number;
  /** It changes if a write leaves all indexed values as they are. */
  digest: number;
  readonly expiresAtMs: number;
  /** Its place in bitmaps and in the codes of vectors, from its last step until it is reclaimed. */
  number: number;
  /** The first version without this document. */
  retiredAt: number;
  /** The number of postings that refer to it. */
  references: number;
}

export interface Postings {
  /** Documents are only appended. Compaction replaces the array, which a query may be reading. */
  documents: Document[];
  /** The number of those documents that have not been reclaimed. */
  count: number;
}

export interface Term extends Postings {
  readonly id: number;
  readonly value: Value;
  readonly dictionary: Dictionary<Term>;
  /** Defined for a word that differs from its stem. */
  readonly stem: Stem | undefined;
  /** Shows a repeated word without a read of `documents`, which would miss the CPU's cache. */
  lastAddition: number;
}

export interface Stem {
  readonly value: string;
  readonly words: Term[];
  /** The number of documents that have one of the words. */
  count: number;
}

export interface Snapshot {
  readonly version: number;
  readonly documents: DocumentBitmap;
  close(): void;
}

/** Returns the weight by which a word of this field counts, which Redis rounds down. */
export function weighField(field: Field): number {
  return field.kind === 'TEXT' ? Math.max(1, Math.floor(field.weight)) : 0;
}

function areEqual(one?: ArrayLike<unknown>, other?: ArrayLike<unknown>): boolean {
  if (one === undefined || other === undefined) return one === other;
  if (one.length !== other.length) return false;
  for (let at = 0; at < one.length; at++) if (!Object.is(one[at], other[at])) return false;
  return true;
}

export class DocumentStore {
  readonly definition: IndexDefinition;
  readonly all: Postings = { documents: [], count: 0 };
  readonly words = new Dictionary<Term>();
  readonly stems = new Map<string, Stem>();
  /** Its values are the ordinals of fields with INDEXMISSING that documents lack. */
  readonly missingFields = new Dictionary<Term>();
  readonly table: DocumentTable<Document>;
  readonly postingsBitmaps = new PostingsBitmaps();
  readonly #dictionaries: readonly Dictionary<Term>[];
  readonly #current = new Map<string, Document>();
  readonly #terms: (Term | undefined)[] = [undefined];
  readonly #freeIds: number[] = [];
  /** The versions of the open snapshots, in ascending order. */
  readonly #snapshots = new Set<Snapshot>();
  readonly #retired = new LinkedList<Document>();
  /** The document that was retired first, which is not in the list. */
  #oldestRetired: Document | undefined;
  readonly #awaitingCompaction = new Set<Postings>();
  #version = 0;
  #additionCount = 0;
  #totalLength = 0;
  #postingCount = 0;
  #objectBytes = 0;
  #vectorBytes = 0;

  constructor(definition: IndexDefinition) {
    this.definition = definition;
    this.table = new DocumentTable(definition.fields, this);
    this.#dictionaries = definition.fields.map((field) =>
      field.kind === 'TEXT' ? this.words : new Dictionary(),
    );
  }

  /** The latest document of each key. */
  get current(): ReadonlyMap<string, Document> {
    return this.#current;
  }

  get averageLength(): number {
    return this.#totalLength / this.all.count;
  }

  get postingCount(): number {
    return this.#postingCount;
  }

  get vectorBytes(): number {
    return this.#vectorBytes + this.table.codeBytes;
  }

  get memoryBytes(): number {
    const idBytes = (this.#terms.length + this.#freeIds.length) * FOOTPRINTS.growingSlot;
    const postingBytes = this.#postingCount * FOOTPRINTS.growingSlot;
    const tableBytes = this.table.memoryBytes + this.postingsBitmaps.memoryBytes;
    return this.#objectBytes + idBytes + postingBytes + tableBytes + this.#vectorBytes;
  }

  getDictionary(field: Field): Dictionary<Term> {
    return this.#dictionaries[field.ordinal] as Dictionary<Term>;
  }

  getTerm(id: number): Term {
    return this.#terms[id] as Term;
  }

  /** Returns the index in `termIds` at which a field begins. It ends at `termIds[ordinal]`. */
  findFieldStart({ termIds }: Document, ordinal: number): number {
    return ordinal === 0 ? this.#dictionaries.length : (termIds[ordinal - 1] as number);
  }

  /** Returns the tokens from which a document's field was built, as in an Analysis. */
  getTokens(document: Document, ordinal: number): Token[] | undefined {
    const start = this.findFieldStart(document, ordinal);
    const ids = document.termIds.slice(start, document.termIds[ordinal]);
    if (this.#terms[ids[0] ?? GAP_ID]?.dictionary === this.missingFields) return undefined;
    return ids.map((id) => (id === GAP_ID ? null : this.getTerm(id).value));
  }

  /** A missing field with INDEXMISSING has one token. */
  countTokens(document: Document, ordinal: number): number {
    return (document.termIds[ordinal] as number) - this.findFieldStart(document, ordinal);
  }

  getSortValue(document: Document, ordinal: number): Value | undefined {
    const start = this.findFieldStart(document, ordinal);
    const own = document.sortValues[ordinal];
    if (own !== undefined || start === document.termIds[ordinal]) return own;
    const first = this.getTerm(document.termIds[start] as number);
    return first.dictionary === this.missingFields ? undefined : first.value;
  }

  /** Whether adding this analysis would give a document with the same indexed values. */
  isUnchanged(document: Document, analysis: Analysis): boolean {
    const hasSameField = ({ ordinal, flags }: Field) => {
      const fingerprint = analysis.fingerprints[ordinal];
      // The store does not tell a missing field from an empty field, unless it has INDEXMISSING.
      const tokens = analysis.tokens[ordinal] ?? (flags.has('INDEXMISSING') ? undefined : NOTHING);
      return (
        fingerprint === document.fingerprints[ordinal] &&
        (fingerprint !== undefined || areEqual(tokens, this.getTokens(document, ordinal))) &&
        Object.is(analysis.sortValues[ordinal], document.sortValues[ordinal]) &&
        areEqual(analysis.vectors[ordinal], document.vectors[ordinal])
      );
    };
    return (
      analysis.score === document.score &&
      areEqual(analysis.inexactFields, document.inexactFields) &&
      this.definition.fields.every(hasSameField)
    );
  }

  /** Keeps the documents of the current version until `close()` is called. */
  openSnapshot(): Snapshot {
    const snapshot: Snapshot = {
      version: this.#version,
      documents: this.table.readCurrent(),
      close: () => {
        if (this.#snapshots.delete(snapshot)) this.table.release(snapshot.documents);
      },
    };
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  /** Adds or replaces a document. It becomes visible in the last step. */
  *add(key: string, analysis: Analysis, expiresAtMs: number): Steps<void> {
    const document: Document = {
      key: detach(key),
      termIds: NOTHING,
      vectors: analysis.vectors.length === 0 ? NOTHING : analysis.vectors.slice(),
      sortValues: analysis.sortValues.length === 0 ? NOTHING : analysis.sortValues.slice(),
      fingerprints: analysis.fingerprints.length === 0 ? NOTHING : analysis.fingerprints.slice(),
      inexactFields: analysis.inexactFields.length === 0 ? NOTHING : analysis.inexactFields.slice(),
      length: 0,
      score: analysis.score,
      digest: analysis.digest,
      expiresAtMs,
      number: NO_NUMBER,
      retiredAt: NEVER,
      references: 0,
    };
    const addition = ++this.#additionCount;
    const termIds = this.#dictionaries.map(() => 0);
    const stems = new Set<Stem>();
    for (const field of this.definition.fields) {
      const tokens = analysis.tokens[field.ordinal];
      const weight = weighField(field);
      if (tokens === undefined && field.flags.has('INDEXMISSING')) {
        const term = this.#intern(this.missingFields, field.ordinal);
        this.#post(term, document);
        termIds.push(term.id);
      }
      for (const token of tokens ?? NOTHING) {
        if (token === null) termIds.push(GAP_ID);
        else {
          const term = this.#intern(this.getDictionary(field), token);
          if (term.lastAddition !== addition) this.#post(term, document);
          term.lastAddition = addition;
          if (term.stem !== undefined) stems.add(term.stem);
          termIds.push(term.id);
          document.length += weight;
        }
        if (termIds.length % STEP_ELEMENTS === 0) yield;
      }
      termIds[field.ordinal] = termIds.length;
    }
    // The copy has no spare capacity.
    document.termIds = termIds.slice();
    for (const stem of stems) stem.count += 1;
    this.#post(this.all, document);
    this.#objectBytes += FOOTPRINTS.document;
    this.#account(document, 1);
    this.retire(key);
    document.number = this.table.add(document);
    this.#current.set(document.key, document);
  }

  /** Removes the document of a key from all later versions. */
  retire(key: string): void {
    const document = this.#current.get(key);
    if (document === undefined) return;
    this.#current.delete(key);
    this.table.retire(document.number);
    document.retiredAt = ++this.#version;
    this.#retired.add(document);
  }

  /** Frees what no snapshot sees. It may run beside any other work, and be given up at any step. */
  *reclaim(): Steps<void> {
    for (;;) {
      const document = (this.#oldestRetired ??= this.#retired.shift());
      const [oldestSnapshot] = this.#snapshots;
      if (document === undefined || document.retiredAt > (oldestSnapshot?.version ?? NEVER)) break;
      this.#oldestRetired = undefined;
      this.#free(document);
      yield;
    }
    for (const postings of this.#awaitingCompaction) {
      this.#awaitingCompaction.delete(postings);
      this.#compact(postings);
      yield;
    }
  }

  #intern(dictionary: Dictionary<Term>, token: Value): Term {
    const known = dictionary.get(token);
    if (known !== undefined) return known;
    const value = typeof token === 'string' ? detach(token) : token;
    const term: Term = {
      documents: [],
      count: 0,
      id: this.#freeIds.pop() ?? this.#terms.length,
      value,
      dictionary,
      stem: dictionary === this.words ? this.#internStem(value as string) : undefined,
      lastAddition: 0,
    };
    term.stem?.words.push(term);
    this.#terms[term.id] = term;
    dictionary.add(term);
    this.#objectBytes += FOOTPRINTS.term + measureValue(value);
    return term;
  }

  #internStem(word: string): Stem | undefined {
    const value = word.length < STEMMED_BYTES_MIN ? word : findStem(word);
    if (value === word) return undefined;
    let stem = this.stems.get(value);
    if (stem === undefined) {
      stem = { value: detach(value), words: [], count: 0 };
      this.stems.set(stem.value, stem);
      this.#objectBytes += FOOTPRINTS.stem + measureValue(value);
    }
    return stem;
  }

  #post(postings: Postings, document: Document): void {
    // Many terms have one document, and push() would reserve room for 17.
    if (postings.documents.length === 0) postings.documents = [document];
    else postings.documents.push(document);
    if (postings.documents.length === 2) this.#objectBytes += FOOTPRINTS.spareSlots;
    postings.count += 1;
    document.references += 1;
    this.#postingCount += 1;
  }

  #account(document: Document, sign: 1 | -1): void {
    this.#totalLength += sign * document.length;
    this.#objectBytes += sign * measureDocument(document);
    for (const vector of document.vectors) this.#vectorBytes += sign * (vector?.byteLength ?? 0);
  }

  #free(document: Document): void {
    const ids = new Set(document.termIds.slice(this.#dictionaries.length));
    ids.delete(GAP_ID);
    this.#account(document, -1);
    const { number } = document;
    this.table.free(number);
    document.number = NO_NUMBER;
    document.key = '';
    document.termIds = NOTHING;
    document.vectors = NOTHING;
    document.sortValues = NOTHING;
    document.fingerprints = NOTHING;
    document.inexactFields = NOTHING;
    const stems = new Set<Stem>();
    for (const id of ids) {
      const term = this.getTerm(id);
      if (term.stem !== undefined) stems.add(term.stem);
      this.postingsBitmaps.deleteNumber(term, number);
      this.#unpost(term);
      if (term.count === 0) this.#deleteTerm(term);
    }
    for (const stem of stems) stem.count -= 1;
    this.#unpost(this.all);
  }

  #unpost(postings: Postings): void {
    postings.count -= 1;
    if (postings.documents.length > 2 * postings.count) this.#awaitingCompaction.add(postings);
  }

  #deleteTerm(term: Term): void {
    const { id, value, dictionary, stem } = term;
    dictionary.delete(value);
    this.#terms[id] = undefined;
    this.#freeIds.push(id);
    this.#objectBytes -= FOOTPRINTS.term + measureValue(value);
    if (stem === undefined) return;
    stem.words.splice(stem.words.indexOf(term), 1);
    if (stem.words.length > 0) return;
    this.stems.delete(stem.value);
    this.#objectBytes -= FOOTPRINTS.stem + measureValue(stem.value);
  }

  #compact(postings: Postings): void {
    const kept: Document[] = [];
    for (const document of postings.documents) {
      if (document.termIds !== NOTHING || document.retiredAt === NEVER) kept.push(document);
      else if (--document.references === 0) this.#objectBytes -= FOOTPRINTS.document;
    }
    if (postings.documents.length > 1 && kept.length <= 1) {
      this.#objectBytes -= FOOTPRINTS.spareSlots;
    }
    this.#postingCount -= postings.documents.length - kept.length;
    postings.documents = kept.slice();
    this.postingsBitmaps.forget(postings);
  }
}
