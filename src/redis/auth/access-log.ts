// The most recent failed logins and denied commands on this node, as returned by ACL LOG.

import type { Clock } from '../../base/host/host.ts';
import type { DeniedIn } from '../commands/effects.ts';

export interface Denied {
  /** The kind of access that was denied. */
  readonly reason: 'auth' | 'command' | 'database' | 'key' | 'channel';
  readonly context: DeniedIn;
  /** The denied command or key, or the login method. */
  readonly object: string;
  /** Name of the user. */
  readonly name: string;
  /** The connection, as CLIENT LIST shows it. */
  readonly client: string;
}

export interface AccessLogEntry extends Denied {
  readonly id: number;
  readonly count: number;
  /** Creation and update times are Unix times in milliseconds. */
  readonly createdAtMs: number;
  readonly updatedAtMs: number;
  /** The time since the latest occurrence. */
  readonly ageSeconds: number;
}

interface Entry extends Omit<AccessLogEntry, 'ageSeconds'> {
  /** Monotonic time of the latest occurrence. */
  readonly latestMs: number;
}

/** Maximum number of entries; the Redis default for acllog-max-len. */
export const ACCESS_LOG_ENTRIES_MAX = 128;
/** As in Redis, repeated denials within this interval are counted in one entry. */
export const GROUPING_MS = 60_000;
/** Maximum number of bytes of a key, channel or user name that an entry stores. */
const NAME_BYTES_MAX = 1_024;
const GROUPING_FIELDS = ['reason', 'context', 'object', 'name'] as const;

const NO_DENIALS = { auth: 0, command: 0, database: 0, key: 0, channel: 0 };

export function isSameDenial(one: Denied, other: Denied): boolean {
  return GROUPING_FIELDS.every((field) => one[field] === other[field]);
}

export class AccessLog {
  /** The number of denials for each reason, since the start or CONFIG RESETSTAT. */
  counts: Record<Denied['reason'], number> = { ...NO_DENIALS };
  readonly #clock: Pick<Clock, 'monotonicMs' | 'wallMs'>;
  #nextId = 0;
  /** The entries, newest first. */
  #entries: readonly Entry[] = [];

  constructor(clock: Pick<Clock, 'monotonicMs' | 'wallMs'>) {
    this.#clock = clock;
  }

  add(whole: Denied): void {
    this.counts[whole.reason] += 1;
    const denied = { ...whole, object: shorten(whole.object), name: shorten(whole.name) };
    const nowMs = this.#clock.monotonicMs();
    const same = this.#entries.find((each) => {
      return isSameDenial(each, denied) && nowMs - each.latestMs < GROUPING_MS;
    });
    const updatedAtMs = this.#clock.wallMs();
    const first = same ?? { id: this.#nextId++, count: 0, createdAtMs: updatedAtMs };
    const entry = { ...first, ...denied, count: first.count + 1, updatedAtMs, latestMs: nowMs };
    const others = this.#entries.filter((each) => each !== same);
    this.#entries = [entry, ...others].slice(0, ACCESS_LOG_ENTRIES_MAX);
  }

  latest(count: number): AccessLogEntry[] {
    const nowMs = this.#clock.monotonicMs();
    return this.#entries.slice(0, count).map(({ latestMs, ...entry }) => {
      return { ...entry, ageSeconds: (nowMs - latestMs) / 1000 };
    });
  }

  resetCounts(): void {
    this.counts = { ...NO_DENIALS };
  }

  clear(): void {
    this.#entries = [];
  }
}

/** Truncates and copies the string, because a substring would keep the whole string in memory. */
function shorten(byteString: string): string {
  return Buffer.from(byteString.slice(0, NAME_BYTES_MAX), 'latin1').toString('latin1');
}
