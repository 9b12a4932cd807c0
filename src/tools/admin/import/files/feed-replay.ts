// Replays a file of `kvorum export --follow` in the staging area, so that an import finds the last
// state of each key. The file may hold many runs, and each run may have been killed.

import { badOption } from '../../../../base/errors.ts';
import type { CollectionPiece } from '../../entries/entry.ts';
import {
  describeOmissions,
  isHeader,
  parseFeedLine,
  parseHeader,
  parseHeaderIndexes,
} from '../../entries/feed-lines.ts';
import type { RawJsonObject } from '../../entries/json-splitter.ts';
import { PieceJoiner } from '../../entries/piece-joiner.ts';
import type { SourceContent } from '../../entries/source-content.ts';

/** What the file has of one keyspace. */
interface Coverage {
  /** Whether a run has begun to copy all keys. */
  hasCopy: boolean;
  /** Whether the last run has delivered all changes of all keys. */
  isCurrent: boolean;
}

export class FeedReplay {
  readonly #content: SourceContent;
  readonly #coverageByKeyspace = new Map<string, Coverage>();
  /** The coverage of the keyspace that the current run follows. */
  #coverage: Coverage = { hasCopy: false, isCurrent: false };
  #prefix = '';
  /** Whether the user of the current run may read only some keys. */
  #isConfined = false;
  /** Holds a collection whose last piece has not arrived. */
  #joiner: PieceJoiner | undefined;

  constructor(content: SourceContent) {
    this.#content = content;
  }

  /** Applies a line; the first line is a header. `where` is `file:line`. Throws BAD_OPTION. */
  apply(object: RawJsonObject, where: string): void {
    if (isHeader(object)) {
      this.#beginRun(object, where);
      return;
    }
    const content = this.#content;
    const line = parseFeedLine(object, where);
    if (line.kind === 'entry') {
      const found = 'parts' in line.entry ? this.#join(line.entry, where) : line.entry;
      if (found === undefined) return;
      content.add(found, object.line);
    } else if (line.kind === 'deleted') content.keys.delete(line.keyspace, line.key);
    else if (line.kind === 'reset') {
      content.keys.deleteByPrefix(line.keyspace, Buffer.from(this.#prefix));
      this.#coverage.hasCopy ||= this.#prefix === '' && !this.#isConfined;
    } else if (line.kind === 'end') this.#coverage.isCurrent = this.#prefix === '';
    this.#joiner = undefined;
  }

  /** Records what the file may lack. */
  end({ isInsideLine }: { readonly isInsideLine: boolean }): void {
    const content = this.#content;
    const effect = 'The keys that exist after its last change are imported.';
    content.notes.add(`${content.name} is a change feed. ${effect}`);
    if (isInsideLine || this.#joiner !== undefined) {
      content.truncatedTail = `the last change in ${content.name}`;
    }
    const coverages = [...this.#coverageByKeyspace.values()];
    if (!coverages.every(({ hasCopy }) => hasCopy)) {
      content.gap = 'its feed has no copy of all keys';
    } else if (isInsideLine || !coverages.every(({ isCurrent }) => isCurrent)) {
      content.gap = 'its feed was not finished with --until-caught-up';
    }
  }

  #beginRun(object: RawJsonObject, where: string): void {
    const header = parseHeader(object, where);
    const { keyspace, keysOnly, prefix = '', isConfined = false } = header;
    if (keysOnly) {
      throw badOption(`${where}: the export has no values`, 'Export again without --keys-only.');
    }
    for (const note of describeOmissions(header)) this.#content.notes.add(note);
    // A run that has seen all indexes shows which of the earlier indexes have been dropped.
    const { indexes } = this.#content;
    if (header.indexes !== undefined && prefix === '' && !isConfined) indexes.clear(keyspace);
    for (const index of parseHeaderIndexes(header, where)) indexes.put(keyspace, index);
    // A confined run passes over the changes of the other keys, so only a new copy has them.
    const hasCopy = !isConfined && (this.#coverageByKeyspace.get(keyspace)?.hasCopy ?? false);
    this.#coverage = { hasCopy, isCurrent: false };
    this.#coverageByKeyspace.set(keyspace, this.#coverage);
    this.#prefix = prefix;
    this.#isConfined = isConfined;
  }

  #join(piece: CollectionPiece, where: string) {
    // If a page broke off within a collection, the feed sends that key again from its start.
    if (piece.number === 1) this.#joiner = undefined;
    this.#joiner ??= new PieceJoiner(this.#content.keys);
    return this.#joiner.add(piece, where);
  }
}
