// Converts the replies of KV.GET, KV.PUT and KV.DEL to the values that applications see. `Bytes`
// and `CancelSignal` adapt to the application's types, so that a project without the Node.js type
// definitions still type-checks and sees the plain JavaScript type.

import { KvorumError } from '../../base/errors.ts';
import { ReplyError, type RespValue } from './reply-parser.ts';

/** A Buffer, or its base type Uint8Array in projects without the Node.js type definitions. */
export type Bytes = typeof globalThis extends {
  Buffer: { isBuffer(value: unknown): value is infer NodeBuffer };
}
  ? NodeBuffer
  : Uint8Array;

/** An AbortSignal, from Node.js or from the DOM. */
export type CancelSignal = typeof globalThis extends {
  AbortSignal: { prototype: infer Signal };
}
  ? Signal
  : undefined;

/** Identifies the versions that were read. Pass it unchanged to the write that replaces them. */
export type Context = string & { readonly brand: 'Context' };

export interface Read {
  /** The newest value; undefined if there is none. */
  readonly value: Bytes | undefined;
  /** All siblings, the newest first; usually one value or none. */
  readonly values: readonly Bytes[];
  /**
   * When `value` expires, in milliseconds since 1970; undefined if it never does or there is none.
   */
  readonly expiresAt: number | undefined;
  readonly context: Context;
  /** Names of the nodes that responded to the read. */
  readonly nodes: readonly string[];
  /**
   * Number of siblings that the keyspace's merge function merged; undefined if there was nothing to
   * merge.
   */
  readonly mergedFrom: number | undefined;
  /**
   * In a linearizable keyspace, a fencing token that grows with each write of the key. Undefined if
   * the key was never written.
   */
  readonly token: number | undefined;
  /** Why the merge failed. If set, `values` are the unmerged siblings. */
  readonly mergeFailed: string | undefined;
  /** The subset of `nodes` that acted as fallbacks for unreachable primaries. */
  readonly fallbacks: readonly string[];
  /** Number of `nodes` in each data center. */
  readonly dataCenters: Readonly<Record<string, number>>;
}

/** The result of a write. */
export type Written =
  | {
      readonly isApplied: true;
      readonly context: Context;
      /** Names of the nodes that held the write with this `durability` when the reply was sent. */
      readonly nodes: readonly string[];
      /** The subset of `nodes` that acted as fallbacks for unreachable primaries. */
      readonly fallbacks: readonly string[];
      /** Number of `nodes` in each data center. */
      readonly dataCenters: Readonly<Record<string, number>>;
      readonly durability: string;
      readonly epoch: number;
      /**
       * The fencing token (see Read.token). A lock is held by the client with the highest token.
       */
      readonly token: number | undefined;
    }
  /** Nothing was written: the condition did not hold, or there was no value to delete. */
  | { readonly isApplied: false };

/** @internal */
export function parseRead(reply: RespValue): Read {
  const fields = fieldsOf(reply);
  const values = fields.get('values');
  const expiries = fields.get('expiries');
  if (!Array.isArray(values) || !Array.isArray(expiries)) throw unexpectedReply(reply);
  const [value] = values as Buffer[];
  const expiresAt = (expiries[0] as number | undefined) || undefined;
  const mergedFrom = fields.get('merged-from') as number | undefined;
  const mergeFailed = fields.get('merge-failed')?.toString();
  const { nodes, fallbacks, dataCenters } = parseReceipt(fields);
  return {
    value,
    values: values as Buffer[],
    expiresAt,
    mergedFrom,
    mergeFailed,
    context: parseContext(fields),
    nodes: nodes.slice(),
    fallbacks: fallbacks.slice(),
    dataCenters: { ...dataCenters },
    token: fields.get('token') as number | undefined,
  };
}

/** @internal */
export function parseWritten(reply: RespValue): Written {
  const fields = fieldsOf(reply);
  if (fields.get('applied') !== 1) return { isApplied: false };
  const { nodes, fallbacks, dataCenters, durability } = parseReceipt(fields);
  return {
    isApplied: true,
    context: parseContext(fields),
    nodes: nodes.slice(),
    fallbacks: fallbacks.slice(),
    dataCenters: { ...dataCenters },
    token: fields.get('token') as number | undefined,
    durability,
    epoch: Number(fields.get('epoch')),
  };
}

function parseNames(field: RespValue | undefined): string[] {
  return Array.isArray(field) ? field.map(String) : [];
}

function parseContext(fields: ReadonlyMap<RespValue, RespValue>): Context {
  return fields.get('context')?.toString() as Context;
}

type Receipt = Pick<Read, 'nodes' | 'fallbacks' | 'dataCenters'> & { readonly durability: string };

/**
 * Cache of parsed receipts, keyed by the `nodes` array, which only replies with the same receipt
 * share (reply-parser.ts).
 */
const receipts = new WeakMap<object, Receipt>();

/**
 * Returns the cached receipt of a reply. Callers must copy its parts, because applications may
 * modify them.
 */
function parseReceipt(fields: ReadonlyMap<RespValue, RespValue>): Receipt {
  const nodes = fields.get('nodes');
  const known = Array.isArray(nodes) && receipts.get(nodes);
  if (known) return known;
  const receipt = {
    nodes: parseNames(nodes),
    fallbacks: parseNames(fields.get('fallbacks')),
    dataCenters: parseCounts(fields.get('data-centers')),
    durability: String(fields.get('durability')),
  };
  if (Array.isArray(nodes)) receipts.set(nodes, receipt);
  return receipt;
}

function parseCounts(field: RespValue | undefined): Readonly<Record<string, number>> {
  if (!(field instanceof Map)) return {};
  return Object.fromEntries([...field].map(([name, count]) => [String(name), Number(count)]));
}

function fieldsOf(reply: RespValue): ReadonlyMap<RespValue, RespValue> {
  if (reply instanceof Map) return reply;
  throw unexpectedReply(reply);
}

function unexpectedReply(reply: RespValue): KvorumError {
  const text = reply instanceof ReplyError ? reply.text : String(reply);
  const what = `unexpected reply, probably not from Kvorum: ${text.slice(0, 100)}`;
  return new KvorumError('UNREACHABLE', what, 'Check that this is the address of a Kvorum node.');
}
