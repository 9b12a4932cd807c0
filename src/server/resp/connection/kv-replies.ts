// Encodes the fast-path replies to KV.GET and KV.PUT, byte for byte as commands/kv-commands.ts
// would. The Node.js client sends only these commands, and a reply has eight named fields. So most
// bytes are encoded in advance: the field names, and the receipts, of which there are few distinct
// ones.

import type { ByteSpan } from '../../../base/bytes.ts';
import type { KeyspaceNumber } from '../../../base/ids.ts';
import type { Store } from '../../../cluster/node/store.ts';
import { encodeContext } from '../../../dynamo/causality/context.ts';
import type { FoundCopy, Receipt } from '../../../dynamo/protocol/request.ts';
import { RespWriter } from '../../../redis/commands/replies/resp-writer.ts';
import { receiptFields } from '../commands/kv-commands.ts';

/**
 * Maximum number of cached receipts, enough for each pair of nodes in a large cluster. The cache is
 * cleared when it is full.
 */
const RECEIPTS_MAX = 1_000;

const CONTEXT = '$7\r\ncontext\r\n';
const FOUND = Buffer.from('$6\r\nvalues\r\n*1\r\n');
const EXPIRIES = Buffer.from('$8\r\nexpiries\r\n*1\r\n');
const BEFORE_CONTEXT = Buffer.from(CONTEXT);
const MISSING = Buffer.from(`$6\r\nvalues\r\n*0\r\n$8\r\nexpiries\r\n*0\r\n${CONTEXT}`);
const APPLIED = Buffer.from(`$7\r\napplied\r\n:1\r\n${CONTEXT}`);
const TOKEN = Buffer.from('$5\r\ntoken\r\n');
/** Number of reply fields that precede the fields of the receipt. */
const READ_FIELDS = 3;
const WRITE_FIELDS = 2;
const RECEIPT_FIELDS = 5;

/** Writes the part of a KV.GET reply that is known before other nodes have responded. */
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

/** Writes the start of a KV.GET reply for a key without a value. */
export function beginMissing(writer: RespWriter, context: string, receipt: Receipt): void {
  writer.mapOf(READ_FIELDS + fieldsOf(receipt));
  writer.append(MISSING);
  writer.write(context);
}

/** Writes the start of a KV.PUT reply. */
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

/**
 * Returns the number of receipt fields. The token comes last, and only in linearizable keyspaces.
 */
function fieldsOf({ token }: Receipt): number {
  return token === undefined ? RECEIPT_FIELDS : RECEIPT_FIELDS + 1;
}

/** Encodes the receipt at the end of KV.GET and KV.PUT replies. Each server has one encoder. */
export class ReceiptEncoder {
  readonly #store: Store;
  readonly #known = new Map<string, Buffer>();
  /**
   * The last encoded receipt, cached because the requests of a batch share it. A receipt may gain
   * nodes later, but its earlier content stays true.
   */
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

  /** Encodes a receipt without its token, which differs for every request. */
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
