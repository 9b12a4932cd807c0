// Reads the change feed of a keyspace, page by page. A request confirms the cursor that it carries,
// so a page is requested only after the caller has consumed the previous page. A page that breaks
// off is requested again from another node.

import { setTimeout as sleep } from 'node:timers/promises';
import { badOption, hasCode, KvorumError } from '../../base/errors.ts';
import { checkBytes, checkInteger, checkText, rejectUnknownOptions } from './argument-checks.ts';
import { type Change, type ChangesOptions, parseChange } from './change.ts';
import { abortable, type Cluster } from './cluster.ts';
import { isPermanent } from './failure.ts';
import { type HttpDestination, HttpTunnel, NotFoundError } from './http-tunnel.ts';

/** Lines of the feed, without their line endings. Lines about keys are not parsed yet. */
export type FeedPart =
  | { readonly kind: 'keys'; readonly lines: readonly string[] }
  | { readonly kind: 'reset'; readonly lines: readonly [string] }
  | Extract<Change, { kind: 'cursor' }>;

const OPTIONS: readonly (keyof ChangesOptions)[] = [
  'cursor',
  'from',
  'prefix',
  'values',
  'retentionMs',
  'untilCaughtUp',
  'onRetry',
  'signal',
];
/** How long a node holds a request while nothing changes. */
const WAIT_MS = 5_000;
/** The same for a reader that ends when it has caught up. */
const FINAL_WAIT_MS = 100;
const RETRY_PAUSE_MS = { min: 50, max: 2_000 };
const RETENTION_MS = { min: 60_000, max: 7 * 24 * 3_600_000 };
const RESET_LINE = /^\{"keyspace":"[^"]*","reset":/;

/** See KvorumClient.changes(). */
export async function* readChanges(
  cluster: Cluster,
  consumer: string,
  options: ChangesOptions,
): AsyncGenerator<Change, void> {
  for await (const part of readFeed(cluster, consumer, options)) {
    if (part.kind === 'cursor') yield part;
    else for (const line of part.lines) yield parseChange(line);
  }
}

/** Like readChanges(), for a caller that passes the lines on. */
export async function* readFeed(
  cluster: HttpDestination,
  consumer: string,
  options: ChangesOptions,
): AsyncGenerator<FeedPart, void> {
  const position = new FeedPosition(consumer, options);
  const { signal } = options;
  const path = `/v1/keyspaces/${encodeURIComponent(cluster.options.keyspace)}/changes`;
  const tunnel = new HttpTunnel(cluster);
  // A feed that cannot start fails like any request. After that it waits for the cluster.
  let giveUpAtMs = performance.now() + cluster.options.timeoutMs;
  let pauseMs = RETRY_PAUSE_MS.min;
  try {
    while (!position.isAtEnd) {
      signal?.throwIfAborted();
      try {
        const body = position.toRequestBody();
        const response = tunnel.send({ method: 'POST', path, body, waitMs: 2 * WAIT_MS, signal });
        for await (const part of splitPage(response)) {
          giveUpAtMs = Number.POSITIVE_INFINITY;
          position.advance(part);
          yield part;
        }
        pauseMs = RETRY_PAUSE_MS.min;
      } catch (error) {
        signal?.throwIfAborted();
        const isFinal = isPermanent(error) || hasCode(error, 'CURSOR_EXPIRED');
        if (isFinal || performance.now() >= giveUpAtMs) throw error;
        tunnel.disconnect();
        options.onRetry?.(error as KvorumError);
        await abortable(sleep(pauseMs), signal);
        pauseMs = Math.min(RETRY_PAUSE_MS.max, 2 * pauseMs);
      }
    }
  } finally {
    tunnel.disconnect();
  }
}

/** The place in the feed at which the next request continues. */
class FeedPosition {
  readonly #checked: ReturnType<typeof checkFeedOptions>;
  #cursor: ChangesOptions['cursor'];
  #from: ChangesOptions['from'];
  #passesLeft: number;

  constructor(consumer: string, options: ChangesOptions) {
    this.#checked = checkFeedOptions(consumer, options);
    this.#cursor = options.cursor;
    this.#from = options.from;
    // The first pass over the keyspace may have begun before this call, and so lack recent writes.
    this.#passesLeft = options.untilCaughtUp ? 2 : Number.POSITIVE_INFINITY;
  }

  get isAtEnd(): boolean {
    return this.#passesLeft <= 0;
  }

  toRequestBody() {
    const { fields, retentionSeconds } = this.#checked;
    if (this.#cursor !== undefined) return { ...fields, cursor: this.#cursor };
    return { ...fields, from: this.#from, retentionSeconds, waitMs: 0 };
  }

  advance(part: FeedPart): void {
    if (part.kind === 'reset') {
      // The old cursor describes the copy that the caller discards.
      this.#cursor = undefined;
      this.#from = 'copy';
    } else if (part.kind === 'cursor') {
      this.#cursor = part.cursor;
      if (part.isCaughtUp) this.#passesLeft -= 1;
    }
  }
}

/** See KvorumClient.removeConsumer(). */
export async function removeConsumer(cluster: HttpDestination, consumer: string): Promise<boolean> {
  const path = `/v1/consumers/${checkName(consumer)}`;
  const tunnel = new HttpTunnel(cluster);
  try {
    await tunnel.send({ method: 'DELETE', path, waitMs: 0 }).next();
    return true;
  } catch (error) {
    if (error instanceof NotFoundError) return false;
    throw error;
  } finally {
    tunnel.disconnect();
  }
}

/** Yields only complete lines. Rejects with UNREACHABLE if the page does not end with a cursor. */
export async function* splitPage(chunks: AsyncIterable<string>): AsyncGenerator<FeedPart, void> {
  let unfinished = '';
  let cursorLine: string | undefined;
  for await (const chunk of chunks) {
    const lines = chunk.split('\n');
    lines[0] = unfinished + lines[0];
    unfinished = lines.pop() as string;
    if (RESET_LINE.test(lines[0] ?? '')) yield { kind: 'reset', lines: [lines.shift() as string] };
    if (lines.at(-1)?.startsWith('{"cursor":')) cursorLine = lines.pop();
    if (lines.length > 0) yield { kind: 'keys', lines };
  }
  if (cursorLine === undefined) {
    throw new KvorumError('UNREACHABLE', 'a page of the change feed broke off', 'Try again.');
  }
  const { cursor, caughtUp } = JSON.parse(cursorLine);
  yield { kind: 'cursor', cursor, isCaughtUp: caughtUp };
}

/** Returns the options as the route takes them. Throws BAD_OPTION. */
export function checkFeedOptions(consumer: string, options: ChangesOptions) {
  rejectUnknownOptions(options, OPTIONS);
  const { cursor, prefix, values, retentionMs, untilCaughtUp } = options;
  if (cursor !== undefined) checkText('the cursor', cursor);
  if (retentionMs !== undefined) {
    if (
      checkInteger('retentionMs', retentionMs) < RETENTION_MS.min ||
      retentionMs > RETENTION_MS.max
    ) {
      throw badOption(
        `the retention cannot be ${retentionMs} ms`,
        'Choose a minute to seven days.',
      );
    }
  }
  const fields = {
    consumer: checkName(consumer),
    prefix:
      prefix === undefined
        ? undefined
        : { base64: checkBytes('prefix', prefix).toString('base64') },
    values,
    waitMs: untilCaughtUp ? FINAL_WAIT_MS : WAIT_MS,
  };
  return { fields, retentionSeconds: retentionMs && Math.ceil(retentionMs / 1_000) };
}

function checkName(consumer: string): string {
  if (/^[\w.:-]{1,64}$/.test(checkText('the name of a consumer', consumer))) return consumer;
  throw badOption(
    `"${consumer}" is not a name for a consumer`,
    'Use 1 to 64 letters, digits and _.:-',
  );
}
