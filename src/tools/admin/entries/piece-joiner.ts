// Joins the lines of a JSON file that hold the pieces of one collection. The pieces of different
// keys may alternate, because an export reads several keys at once.

import { badOption, hasCode } from '../../../base/errors.ts';
import { stringsOf } from '../../../parts/datatypes/collection-part.ts';
import { ARGUMENT_BYTES_MAX, type CollectionPiece, OBSTACLES, type SourceItem } from './entry.ts';
import { excerpt } from './omissions.ts';
import { StagingBuilder } from './staged-collections.ts';
import type { StagingArea } from './staging-area.ts';

interface Unfinished {
  readonly builder: StagingBuilder;
  readonly last: Omit<CollectionPiece, 'parts'>;
  readonly hasLongElement: boolean;
}

const FIX =
  'Nothing was written. Keep all lines of an export in their order, or repeat the export.';

export class PieceJoiner {
  readonly #staging: StagingArea;
  readonly #unfinished = new Map<string, Unfinished>();

  constructor(staging: StagingArea) {
    this.#staging = staging;
  }

  /** Returns the key if this piece completes it. `where` is `file:line`. Throws BAD_OPTION. */
  add({ parts, ...piece }: CollectionPiece, where: string): SourceItem | undefined {
    const { keyspace, key, type, expiresAt } = piece;
    const name = `${keyspace}\n${key.toString('latin1')}`;
    const known = this.#unfinished.get(name);
    if (piece.number !== (known?.last.number ?? 0) + 1 || type !== (known?.last.type ?? type)) {
      throw badOption(`${where}: piece ${piece.number} of ${excerpt(key)} is out of order`, FIX);
    }
    const builder = known?.builder ?? new StagingBuilder(this.#staging, type);
    const hasLongElement =
      known?.hasLongElement === true ||
      parts.some((part) => stringsOf(part).some(({ length }) => length > ARGUMENT_BYTES_MAX));
    if (piece.hasMore) this.#unfinished.set(name, { builder, last: piece, hasLongElement });
    else this.#unfinished.delete(name);
    try {
      if (!hasLongElement) builder.addAll(parts);
      if (piece.hasMore) return undefined;
      const value = hasLongElement ? { misfit: OBSTACLES['long element'] } : builder.finish();
      if (value !== undefined) return { keyspace, key, expiresAt, ...value };
    } catch (error) {
      if (!hasCode(error, 'BAD_BYTES')) throw error;
      throw badOption(`${where}: ${error.message}`, 'Nothing was written. Correct the items.');
    }
    throw badOption(`${where}: the ${type} has no items`, 'Remove the line, or add an item.');
  }

  /** Throws BAD_OPTION if the last piece of a key is missing. */
  end(fileName: string): void {
    const [first] = this.#unfinished.values();
    if (first === undefined) return;
    throw badOption(`${fileName} ends before the last piece of ${excerpt(first.last.key)}`, FIX);
  }
}
