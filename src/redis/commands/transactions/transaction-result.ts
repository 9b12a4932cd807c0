// The result of a transaction. It is encoded only if the client is connected to another node.
//
//   u8 0 done │ varint hits │ varint misses │ reply │ journal entries as one reply
//   u8 1 changed
//   u8 2 declined
//   u8 3 across slots

import { ByteReader, ByteWriter, badBytes } from '../../../base/bytes.ts';
import { LOG } from '../../../dynamo/causality/position.ts';
import { type Encodable, encodePayload, type Payload } from '../../../dynamo/protocol/payload.ts';
import { bytesOf, type Reply } from '../replies/reply.ts';
import { readReply, writeReply } from '../replies/reply-codec.ts';
import type { JournalContent, JournalEntry } from './journal.ts';

/**
 * Except with `done`, nothing was done. `changed`: a watched key has changed. `declined`: the
 * leader cannot run the transaction in this form. `across-slots`: it cannot admit one of the slots.
 */
const KINDS = ['done', 'changed', 'declined', 'across-slots'] as const;
/** Room for the parts of a typical result that are not strings, and for each journal entry. */
const FIXED_BYTES = 40;
const ENTRY_BYTES = 24;
const EMPTY_JOURNAL: JournalContent = { entries: [], keyspaceHits: 0, keyspaceMisses: 0 };

export class TransactionResult implements Encodable {
  readonly kind: (typeof KINDS)[number];
  readonly reply: Reply;
  readonly journal: JournalContent;
  /** The same bytes go into the entry and to the client's node. */
  #encoded: Buffer | undefined;

  constructor(kind: TransactionResult['kind'], reply: Reply = null, journal = EMPTY_JOURNAL) {
    this.kind = kind;
    this.reply = reply;
    this.journal = journal;
  }

  get length(): number {
    const bytes = bytesOf(this.reply) + ENTRY_BYTES * this.journal.entries.length;
    return FIXED_BYTES + bytes + (bytes >>> 4);
  }

  get hasPositions(): boolean {
    return this.journal.entries.some((entry) => entry[0] === 'written');
  }

  renumber(finalOf: (position: number) => number): TransactionResult {
    const { keyspaceHits, keyspaceMisses } = this.journal;
    const entries = this.journal.entries.map((entry): JournalEntry => {
      if (entry[0] !== 'written') return entry;
      const [kind, key, actor, counter] = entry;
      return actor === LOG ? [kind, key, actor, finalOf(counter)] : entry;
    });
    return new TransactionResult(this.kind, this.reply, { entries, keyspaceHits, keyspaceMisses });
  }

  encode(): Buffer {
    if (this.#encoded !== undefined) return this.#encoded;
    // A buffer that grows step by step would take twice the memory of a large reply.
    const w = new ByteWriter(this.length);
    w.u8(KINDS.indexOf(this.kind));
    if (this.kind === 'done') {
      w.varint(this.journal.keyspaceHits);
      w.varint(this.journal.keyspaceMisses);
      writeReply(w, this.reply);
      writeReply(w, this.journal.entries);
    }
    this.#encoded = w.view();
    return this.#encoded;
  }
}

/** The strings of a decoded result are views of its bytes. Throws BAD_BYTES. */
export function resultOf(payload: Payload): TransactionResult {
  if (payload instanceof TransactionResult) return payload;
  const r = new ByteReader(encodePayload(payload));
  const kind = KINDS[r.u8()];
  if (kind === undefined) throw badBytes('the result of a transaction has an unknown kind');
  if (kind !== 'done') return new TransactionResult(kind);
  const keyspaceHits = r.varint();
  const keyspaceMisses = r.varint();
  const reply = readReply(r);
  const entries = readReply(r) as readonly JournalEntry[];
  r.end();
  if (!Array.isArray(entries)) throw badBytes('the journal of a transaction is not a list');
  return new TransactionResult(kind, reply, { entries, keyspaceHits, keyspaceMisses });
}
