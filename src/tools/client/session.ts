// A causal session always sees its own writes, and never reads anything older than it has read
// before, whichever node responds and whatever fails. These are the guarantees "read your writes"
// and "monotonic reads" of Terry et al., "Session Guarantees for Weakly Consistent Replicated
// Data", PDIS 1994.
//
// The session remembers the context of each key that it used and sends it with the next read. A
// node with an older version queries other replicas, or replies that it cannot serve the read.
// Requests for the same key are serialized, because a late response would have an older context.

import { badOption } from '../../base/errors.ts';
import { checkBytes } from './argument-checks.ts';
import type { Context, Read, Written } from './kv-reply.ts';
import type { Key, PutOptions, ReadOptions, WriteOptions } from './request-options.ts';

/** The state of a session as plain JSON, for a cookie or for another process. */
export type SessionToken = readonly (readonly [key: string, context: Context])[];

/**
 * Maximum number of keys that a session remembers; the least recently used are evicted first. A
 * context has about 30 bytes.
 */
const KEYS_MAX = 10_000;
/**
 * Number of keys evicted at once, because finding the oldest entry of a Map after a removal is
 * slow.
 */
const EVICTION_BATCH = 100;

/** The requests of a client that a session uses. */
export interface SessionClient {
  get(key: Key, options: ReadOptions): Promise<Read>;
  put(key: Key, value: Key, options: PutOptions): Promise<Written>;
  delete(key: Key, options: WriteOptions): Promise<Written>;
}

export class KvorumSession {
  readonly #client: SessionClient;
  /** Contexts by key in base64; the most recently used key is the last. */
  readonly #contexts: Map<string, Context>;
  /** Maps each key to its last pending request. */
  readonly #pending = new Map<string, Promise<unknown>>();

  /** Sessions are created with KvorumClient.session(). */
  constructor(client: SessionClient, token: SessionToken = []) {
    this.#client = client;
    this.#contexts = new Map(checkToken(token));
  }

  get token(): SessionToken {
    return [...this.#contexts];
  }

  /**
   * Reads a key. Also rejects with NO_ANSWER if all reachable replicas are older than what the
   * session has seen.
   */
  async get(key: Key, options: Omit<ReadOptions, 'after'> = {}): Promise<Read> {
    return this.#serialize(nameOf(key), async (name) => {
      const read = await this.#client.get(key, { ...options, after: this.#contexts.get(name) });
      this.#rememberContext(name, read.context);
      return read;
    });
  }

  async put(key: Key, value: Key, options: PutOptions = {}): Promise<Written> {
    return this.#write(key, () => this.#client.put(key, value, options));
  }

  async delete(key: Key, options: WriteOptions = {}): Promise<Written> {
    return this.#write(key, () => this.#client.delete(key, options));
  }

  #write(key: Key, write: () => Promise<Written>): Promise<Written> {
    return this.#serialize(nameOf(key), async (name) => {
      const written = await write();
      if (written.isApplied) this.#rememberContext(name, written.context);
      return written;
    });
  }

  async #serialize<T>(name: string, request: (name: string) => Promise<T>): Promise<T> {
    const before = this.#pending.get(name);
    const own = before === undefined ? request(name) : before.then(() => request(name));
    const settled = own.then(
      () => undefined,
      () => undefined,
    );
    this.#pending.set(name, settled);
    try {
      return await own;
    } finally {
      if (this.#pending.get(name) === settled) this.#pending.delete(name);
    }
  }

  #rememberContext(name: string, context: Context): void {
    this.#contexts.delete(name);
    this.#contexts.set(name, context);
    if (this.#contexts.size <= KEYS_MAX + EVICTION_BATCH) return;
    for (const oldest of this.#contexts.keys()) {
      this.#contexts.delete(oldest);
      if (this.#contexts.size <= KEYS_MAX) return;
    }
  }
}

/** Checks a token, which may have come back in a cookie; throws BAD_OPTION if it is malformed. */
function checkToken(token: unknown): SessionToken {
  const isToken =
    Array.isArray(token) &&
    token.every((entry) => {
      return Array.isArray(entry) && entry.length === 2 && entry.every(isText);
    });
  if (isToken) return token as unknown as SessionToken;
  const fix = 'Pass a value of session.token, or nothing to start a new session.';
  throw badOption('invalid session token', fix);
}

function isText(part: unknown): boolean {
  return typeof part === 'string';
}

function nameOf(key: Key): string {
  return checkBytes('key', key).toString('base64');
}
