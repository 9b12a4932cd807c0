// A consumer that builds a copy of a keyspace from the JSON lines of the change feed alone.
//
// It also checks that no older state follows a newer state. That needs a workload in which every
// value and element is written only once: after it has left its key, it must never return.

import { KvorumError } from '../../src/base/errors.ts';
import type { FeedRead } from '../../src/cluster/node/feed/change-feed.ts';
import type { ChangeLine, CursorLine, ResetLine } from '../../src/server/api/feed.ts';
import { formatChanges } from '../../src/server/http/feed/change-lines.ts';
import type { RedisCluster } from '../cluster/redis-cluster.ts';

/** A node that crashes never ends its request. */
const REQUEST_TIMEOUT_MS = 2_500;
const NO_RESPONSE = new KvorumError('NO_ANSWER', 'the node did not respond', 'Try another node.');

export class FeedConsumer {
  /** The sorted values or elements of each key. */
  readonly copy = new Map<string, string[]>();
  readonly lines: Exclude<ChangeLine, CursorLine>[] = [];
  readonly findings: string[] = [];
  readonly request: Omit<FeedRead, 'cursor'>;
  cursor: string | undefined;
  readonly #cluster: RedisCluster;
  readonly #replaced = new Set<string>();
  #pieces: string[] = [];

  constructor(cluster: RedisCluster, request: Partial<FeedRead> = {}) {
    this.#cluster = cluster;
    this.request = {
      name: 'copy',
      user: 'default',
      database: 0,
      from: 'copy',
      prefix: Buffer.alloc(0),
      hasValues: true,
      waitMs: 0,
      mayRead: () => true,
      isCancelled: () => false,
      ...request,
    };
  }

  get resets(): ResetLine['reset'][] {
    return this.lines.flatMap((line) => ('reset' in line ? [line.reset] : []));
  }

  /**
   * Applies one page, and returns whether the consumer has caught up. With `linesMax`, it crashes
   * after that many lines, or before it has stored the cursor.
   */
  async readPage(name: string, linesMax?: number): Promise<boolean> {
    const received: ChangeLine[] = [];
    const timeout = this.#cluster.world.sleep(REQUEST_TIMEOUT_MS + this.request.waitMs);
    try {
      await Promise.race([
        this.#receive(name, received),
        timeout.then(() => Promise.reject(NO_RESPONSE)),
      ]);
    } finally {
      for (const line of received.slice(0, linesMax)) if (!('cursor' in line)) this.#apply(line);
    }
    if (linesMax !== undefined) return false;
    const { cursor, caughtUp } = received.at(-1) as CursorLine;
    this.cursor = cursor;
    return caughtUp;
  }

  /** Reads until a pass has ended that began after this call. */
  async catchUp(name: string): Promise<void> {
    for (let passes = 0; passes < 2;) if (await this.readPage(name)) passes += 1;
  }

  async #receive(name: string, received: ChangeLine[]): Promise<void> {
    const node = this.#cluster.node(name);
    const spools = this.#cluster.server(name)?.spools;
    if (node === undefined || spools === undefined) throw NO_RESPONSE;
    const { database, hasValues } = this.request;
    const events = node.feed.read({ ...this.request, cursor: this.cursor });
    for await (const lines of formatChanges(events, {
      keyspace: `${database}`,
      hasValues,
      spools,
      authorizeValue: () => undefined,
    })) {
      for (const line of lines) received.push(JSON.parse(line));
    }
  }

  #apply(line: Exclude<ChangeLine, CursorLine>): void {
    this.lines.push(line);
    if ('reset' in line) {
      this.cursor = undefined;
      this.copy.clear();
      this.#replaced.clear();
    } else if ('items' in line) {
      this.#pieces = [...((line.piece ?? 1) > 1 ? this.#pieces : []), ...line.items.map(String)];
      if (!line.more) this.#replace(String(line.key), this.#pieces);
    } else if ('value' in line) {
      this.#replace(
        String(line.key),
        [line, ...(line.siblings ?? [])].map(({ value }) => String(value)),
      );
    } else this.#replace(String(line.key), 'type' in line ? [line.type] : []);
  }

  #replace(key: string, values: readonly string[]): void {
    const returned = values.find((value) => this.#replaced.has(`${key} ${value}`));
    if (returned !== undefined) {
      this.findings.push(`feed went back: ${this.request.name} got ${returned} in ${key} again`);
    }
    for (const value of new Set(this.copy.get(key)).difference(new Set(values))) {
      // Whether a value has expired depends on the clock of the node that is asked.
      if (!value.startsWith('expiring')) this.#replaced.add(`${key} ${value}`);
    }
    if (values.length === 0) this.copy.delete(key);
    else this.copy.set(key, values.toSorted());
  }
}
