// Writes collections into the staging area and reads them back, part by part.

import { badBytes } from '../../../base/bytes.ts';
import {
  type CollectionType,
  isSingleValueType,
  type SingleValueType,
} from '../../../base/data-types.ts';
import type { StoredPages } from '../../../dynamo/protocol/execution.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import {
  type CollectionPart,
  elementPart,
  type PartOf,
} from '../../../parts/datatypes/collection-part.ts';
import { CollectionBuilder, partsOf } from '../../../parts/datatypes/content.ts';
import { decodeEnvelope, encodeEnvelope, NO_PAGES } from '../../../parts/datatypes/envelope.ts';
import { normalizeSingleValue } from '../../../parts/datatypes/single-value.ts';
import { finish } from '../../../parts/datatypes/steps.ts';
import { collectionTypeOfDump, parseDumpedCollection } from '../../../parts/rdb/dump.ts';
import { ARGUMENT_BYTES_MAX, OBSTACLES, type StagedCollection } from './entry.ts';
import type { StagingArea } from './staging-area.ts';

export type StagedValue = Pick<StagedCollection, 'type' | 'envelope'>;

export interface Misfit {
  readonly misfit: string;
}

export class StagingBuilder {
  readonly #pages: StoredPages;
  readonly #collection: Collection;
  readonly #builder: CollectionBuilder;
  #hasSingleValue = false;
  #misfit: Misfit | undefined;

  constructor(staging: StagingArea, type: CollectionType) {
    this.#pages = staging.pagesOf(NO_PAGES);
    this.#collection = Collection.create(type, this.#pages);
    this.#builder = new CollectionBuilder(this.#collection, {
      onBatch: () => this.#collection.save(),
    });
  }

  /** A repeated field or member replaces the earlier one. Throws BAD_BYTES. */
  add(part: CollectionPart): void {
    const { type } = this.#collection;
    if (isSingleValueType(type)) this.#addSingleValue(type, part as PartOf<'element'>);
    else this.#builder.add(part);
  }

  #addSingleValue(type: SingleValueType, part: PartOf<'element'>): void {
    if (this.#hasSingleValue) throw badBytes(`a key of the type ${type} has only one item`);
    this.#hasSingleValue = true;
    const value = finish(normalizeSingleValue(type, part.value));
    if (value === undefined)
      this.#misfit = { misfit: `${type} value that is invalid or beyond a limit` };
    else this.#builder.add(elementPart(value));
  }

  addAll(parts: readonly CollectionPart[]): void {
    for (const part of parts) this.add(part);
  }

  /** Returns undefined if the collection is empty. */
  finish(): StagedValue | Misfit | undefined {
    if (this.#misfit !== undefined) return this.#misfit;
    const collection = this.#collection;
    this.#builder.finish();
    if (collection.isEmpty) return undefined;
    const envelope = encodeEnvelope({ id: this.#pages.id, head: collection.save() });
    return { type: collection.type, envelope };
  }
}

/** Stages the collection in the payload of a RESTORE. Returns undefined if it is malformed. */
export function stageDump(staging: StagingArea, dump: Buffer): StagedValue | Misfit | undefined {
  const type = collectionTypeOfDump(dump);
  if (type === undefined) return undefined;
  const builder = new StagingBuilder(staging, type);
  const fault = finish(
    parseDumpedCollection(dump, ARGUMENT_BYTES_MAX, (part) => builder.add(part)),
  );
  if (fault === undefined) return builder.finish();
  const isObstacle = fault === 'long element' || fault === 'invalid document';
  return isObstacle ? { misfit: OBSTACLES[fault] } : undefined;
}

export function stagedParts(staging: StagingArea, value: StagedValue): Iterable<CollectionPart> {
  const { id, head } = decodeEnvelope(value.envelope);
  return partsOf(Collection.open(head, staging.pagesOf(id)));
}
