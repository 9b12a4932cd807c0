// The replies to plain KV.GET and KV.PUT, byte by byte as commands/kv-commands.ts would have them.
// The client for Node.js sends only these, and a reply has eight named parts. So most bytes are
// encoded in advance: the names, and the receipt, of which there are few different ones.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import {
  encodeContext,
  type FoundCopy,
  type Receipt,
  type Store,
  type VersionVector,
} from '../../../node/store.ts';
import { receiptFields } from '../commands/kv-commands.ts';
import { RespWriter } from '../protocol/resp-writer.ts';

/** Enough for each pair of nodes of a large cluster; then the memory is used anew. */
const RECEIPTS_MAX = 1_000;

const CONTEXT = '$7\r\ncontext\r\n';
const FOUND = Buffer.from('$6\r\nvalues\r\n*1\r\n');
const EXPIRIES = Buffer.from('$8\r\nexpiries\r\n*1\r\n');
const BEFORE_CONTEXT = Buffer.from(CONTEXT);
const MISSING = Buffer.from(`$6\r\nvalues\r\n*0\r\n$8\r\nexpiries\r\n*0\r\n${CONTEXT}`);
const APPLIED = Buffer.from(`$7\r\napplied\r\n:1\r\n${CONTEXT}`);
const TOKEN = Buffer.from('$5\r\ntoken\r\n');
/** The names that come before those of the receipt. */
const READ_FIELDS = 3;
const WRITE_FIELDS = 2;
const RECEIPT_FIELDS = 5;

/** The part of a reply to KV.GET that is known before other nodes have answered. */
export function beginFound(
  writer: RespWriter,
  keyspace: KeyspaceNumber,
  found: FoundCopy,
  receipt: Receipt,
): void {
  writer.mapOf(READ_FIELDS + fieldsOf(receipt));
  writer.append(FOUND);
  writer.writeSpan(found.value);
  writer.append(EXPIRIES);
  writer.write(found.expiresAt);
  writer.append(BEFORE_CONTEXT);
  writer.write(encodeContext(found.context, keyspace));
}

/** The same where there is no value. */
export function beginMissing(
  writer: RespWriter,
  keyspace: KeyspaceNumber,
  context: VersionVector | ByteSpan,
  receipt: Receipt,
): void {
  writer.mapOf(READ_FIELDS + fieldsOf(receipt));
  writer.append(MISSING);
  writer.write(encodeContext(context, keyspace));
}

/** The same for KV.PUT. */
export function beginWritten(
  writer: RespWriter,
  keyspace: KeyspaceNumber,
  context: ByteSpan,
  receipt: Receipt,
): void {
  writer.mapOf(WRITE_FIELDS + fieldsOf(receipt));
  writer.append(APPLIED);
  writer.write(encodeContext(context, keyspace));
}

/** The token comes last, and only in linearizable keyspaces. */
function fieldsOf({ token }: Receipt): number {
  return token === undefined ? RECEIPT_FIELDS : RECEIPT_FIELDS + 1;
}

/** Encodes the rest of these replies. Each server has one. */
export class ReceiptEncoder {
  readonly #store: Store;
  readonly #known = new Map<string, Buffer>();
  /** The requests of a batch share their receipt. It may grow, but what it said stays true. */
  #last: { receipt: Receipt; protocol: 2 | 3; encoded: Buffer } | undefined;

  constructor(store: Store) {
    this.#store = store;
  }

  append(writer: RespWriter, receipt: Receipt, protocol: 2 | 3): void {
    if (this.#last?.receipt !== receipt || this.#last.protocol !== protocol) {
      this.#last = { receipt, protocol, encoded: this.#encode(receipt, protocol) };
    }
    writer.append(this.#last.encoded);
    if (receipt.token === undefined) return;
    writer.append(TOKEN);
    writer.write(receipt.token);
  }

  /** Without the token, which is another one each time. */
  #encode(receipt: Receipt, protocol: 2 | 3): Buffer {
    const { nodes, fallbacks, durability, epoch } = receipt;
    const name = `${protocol} ${durability} ${epoch} ${nodes.join()} ${fallbacks.join()}`;
    const known = this.#known.get(name);
    if (known !== undefined) return known;
    const writer = new RespWriter();
    writer.protocol = protocol;
    for (const field of receiptFields(this.#store, { nodes, fallbacks, durability, epoch })) {
      for (const part of field) writer.write(part);
    }
    if (this.#known.size >= RECEIPTS_MAX) this.#known.clear();
    const encoded = writer.take();
    this.#known.set(name, encoded);
    return encoded;
  }
}
