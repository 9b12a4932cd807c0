// A set of numbered records on one system, with the client-side state that is needed to verify
// reads. A read must return an intact value of its key that is not stale: no write that began after
// that value was acknowledged may have been acknowledged before the read began.

import { runClosedLoop } from '../load/closed-loop.ts';
import type { Endpoint } from '../load/load-connection.ts';
import { command, expectOk, type Request, type Workload, wrongReply } from '../load/request.ts';
import { uniform } from './distributions.ts';
import { seededRandom } from './seeded-random.ts';
import { makeValue, parseVersion } from './values.ts';

export class Records {
  /** The number of records that were loaded initially. */
  readonly initialCount: number;
  readonly valueBytes: number;
  /** Number of records. All ids below this count exist, and inserts raise the count. */
  count: number;
  readonly #prefix: string;
  /** For each id, the version of the most recent write that was sent. */
  readonly #newest: number[];
  /** For each id, the oldest version that a read may return; 0 if no write was acknowledged. */
  readonly #oldest: number[];
  /**
   * For each id, the number of unacknowledged writes. A failed write may still take effect later.
   */
  readonly #pending: number[];
  /** For each id, the first version in the current series of overlapping writes. */
  readonly #seriesStart: number[];
  readonly #failedInserts: number[] = [];

  constructor(prefix: string, { count, valueBytes }: { count: number; valueBytes: number }) {
    this.#prefix = prefix;
    this.initialCount = count;
    this.count = count;
    this.valueBytes = valueBytes;
    const zeros = () => Array.from({ length: count }, () => 0);
    this.#newest = zeros();
    this.#oldest = zeros();
    this.#pending = zeros();
    this.#seriesStart = zeros();
  }

  /**
   * Writes the initial records. With `perTransaction`, that many records share a MULTI, which is
   * much faster on a server that syncs every command separately.
   */
  load(endpoint: Endpoint, perTransaction?: number): Promise<void> {
    const count = this.initialCount;
    if (perTransaction === undefined) {
      return writeAll(endpoint, { count, write: (id) => this.write(id) });
    }
    const write = (index: number) => {
      const first = index * perTransaction;
      const length = Math.min(perTransaction, count - first);
      return inTransaction(Array.from({ length }, (_, offset) => this.write(first + offset)));
    };
    return writeAll(endpoint, { count: Math.ceil(count / perTransaction), write, pipeline: 1 });
  }

  write(id: number): Request {
    const version = (this.#newest[id] as number) + 1;
    this.#newest[id] = version;
    if (this.#pending[id] === 0) this.#seriesStart[id] = version;
    (this.#pending[id] as number) += 1;
    const seriesStart = this.#seriesStart[id] as number;
    return {
      text: command('SET', this.#prefix + id, makeValue(id, version, this.valueBytes)),
      isWrite: true,
      verify: (reply) => {
        expectOk(reply);
        (this.#pending[id] as number) -= 1;
        this.#oldest[id] = seriesStart;
        while ((this.#oldest[this.count] ?? 0) > 0) this.count += 1;
        return undefined;
      },
    };
  }

  /** Writes a new record, or repeats an insert that failed. */
  insert(): Request {
    const id = this.#failedInserts.pop() ?? this.#newest.length;
    for (const column of [this.#newest, this.#oldest, this.#pending, this.#seriesStart]) {
      column[id] ??= 0;
    }
    return { ...this.write(id), onFailure: () => this.#failedInserts.push(id) };
  }

  /** Without `onMiss`, a missing record is a wrong reply. A callback may return a next request. */
  read(id: number, onHit?: () => Request | undefined, onMiss?: () => Request): Request {
    const key = this.#prefix + id;
    const oldest = this.#oldest[id] as number;
    return {
      text: command('GET', key),
      isWrite: false,
      verify: (reply) => {
        if (reply === null && onMiss !== undefined) return onMiss();
        const version = parseVersion(reply, id, this.valueBytes) ?? -1;
        const newest = this.#newest[id] as number;
        if (version >= oldest && version <= newest) return onHit?.();
        throw wrongReply(`GET ${key}`, reply, `a version from ${oldest} to ${newest}`);
      },
    };
  }
}

export function uniformWrites(records: Records, count = records.count): Workload {
  const random = seededRandom('writes');
  return () => records.write(uniform(count, random));
}

export function uniformReads(records: Records, count = records.count): Workload {
  const random = seededRandom('reads');
  return () => records.read(uniform(count, random));
}

function inTransaction(writes: readonly Request[]): Request {
  return {
    text: command('MULTI') + writes.map(({ text }) => text).join('') + command('EXEC'),
    commandCount: writes.length + 2,
    isWrite: true,
    verify(replies) {
      if (!Array.isArray(replies)) throw wrongReply('EXEC', replies, 'an array');
      for (const [index, write] of writes.entries()) write.verify(replies[index] ?? null);
      return undefined;
    },
  };
}

interface BulkWrite {
  readonly count: number;
  readonly connections?: number;
  readonly pipeline?: number;
  write(id: number): Request;
}

/** Writes the ids below `count`, and retries failed writes. Rejects after a wrong reply. */
export async function writeAll(
  endpoint: Endpoint,
  { count, write, connections = 12, pipeline = 64 }: BulkWrite,
): Promise<void> {
  const failed: number[] = [];
  let next = 0;
  const workload = () => {
    const id = failed.pop() ?? (next < count ? next++ : undefined);
    if (id === undefined) return undefined;
    const { text, commandCount = 1, verify } = write(id);
    return { text, commandCount, isWrite: true, verify, onFailure: () => failed.push(id) };
  };
  const { figures } = await runClosedLoop(endpoint, workload, { connections, pipeline });
  if (figures.wrong > 0) throw new Error(figures.lastWrongReply);
}
