// A string without an expiry gets the default expiry of its keyspace. A repeated import and a check
// must not take that expiry for a difference.

import { hasCode } from '../../../../base/errors.ts';
import type { Entry } from '../../entries/entry.ts';
import { findListed, type ListedKeyspace } from '../../listed-keyspaces.ts';
import { retry } from '../../retry.ts';
import type { ImportTarget } from './import-target.ts';

/** The list counts the keys of all nodes, which fails until a dead node is marked as down. */
const LISTING = { attemptsMax: 5, pauseMs: 1_000 };
/** The node that wrote the string and the node that reads it have different clocks. */
const CLOCK_TOLERANCE_MS = 1_000;

export class DefaultExpiries {
  readonly #target: Pick<ImportTarget, 'listKeyspaces' | 'send'>;
  #keyspaces: Promise<readonly ListedKeyspace[] | undefined> | undefined;

  constructor(target: Pick<ImportTarget, 'listKeyspaces' | 'send'>) {
    this.#target = target;
  }

  /** Whether the string may have its expiry from the default. Rejects if the target fails. */
  async explainExpiryOf({ keyspace, key }: Pick<Entry, 'keyspace' | 'key'>): Promise<boolean> {
    this.#keyspaces ??= retry(() => this.#target.listKeyspaces(), choosePause);
    const defaultMs = findListed(await this.#keyspaces, keyspace)?.ttlMs;
    if (defaultMs === undefined) return false;
    const ttlMs = await this.#target.send(keyspace, { key, words: ['PTTL', key], isRead: true });
    return Number(ttlMs) <= defaultMs + CLOCK_TOLERANCE_MS;
  }
}

function choosePause(error: unknown, attempts: number): number | undefined {
  const mayRetry = hasCode(error, 'NO_ANSWER') && attempts < LISTING.attemptsMax;
  return mayRetry ? LISTING.pauseMs : undefined;
}
