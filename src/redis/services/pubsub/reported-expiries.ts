// Turns the reports that several replicas send for an expiry into one event. The event is due when
// enough replicas have reported it (replica/expiry/expiry-reporters.ts). A report that stays alone
// is from a replica that has missed a write, and is forgotten.

import { crc32 } from '../../../base/checksum.ts';
import type { Clock } from '../../../base/host/host.ts';
import type { ServerLink } from '../../../cluster/node/server-link.ts';
import { compareRanks } from '../../../dynamo/causality/rank.ts';
import { type KeyRank, slotIdOf } from '../../commands/key-rank.ts';
import type { ExpiryReport, Publication } from './publication.ts';

/** An expiry is remembered for one to two of these periods. */
export const GENERATION_MS = 60_000;
/** The replicas may be this many expiries apart when many keys expire at once. */
export const GENERATION_SIZE = 2 ** 18;
/** A name has 53 bits, of which the checksum of the message takes 32. */
const NAME_FACTOR = 2 ** 21;

interface Dependencies {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly servers: Pick<ServerLink, 'expiries'>;
}

/** The reports of an expiry that are too few so far. */
interface Tally {
  readonly reporters: readonly number[];
  /** The highest rank. A replica may have missed the last write before the expiry. */
  readonly expired: KeyRank;
}

interface Generation {
  readonly tallies: Map<number, Tally>;
  readonly delivered: Set<number>;
  readonly sinceMs: number;
}

export class ReportedExpiries {
  readonly #dependencies: Dependencies;
  readonly #onLoss: () => void;
  #recent = beginGeneration(Number.NEGATIVE_INFINITY);
  #earlier = beginGeneration(Number.NEGATIVE_INFINITY);

  /** `onLoss` is called if reports are forgotten that the other replicas may still confirm. */
  constructor(dependencies: Dependencies, onLoss: () => void) {
    this.#dependencies = dependencies;
    this.#onLoss = onLoss;
  }

  /** Returns the event if this report completes it. Other publications are returned unchanged. */
  add(report: Publication): Publication | undefined {
    const [reported] = report.ranks;
    const { expiry } = report;
    if (reported === undefined || expiry === undefined) return report;
    const { expiries } = this.#dependencies.servers;
    const slotId = slotIdOf(reported.keyId);
    if (expiries?.countsReportOf(slotId, expiry.reporter) === false) return undefined;
    this.#forgetOldReports();
    const name = nameOf(report, reported, expiry);
    if (this.#recent.delivered.has(name) || this.#earlier.delivered.has(name)) return undefined;
    const known = this.#recent.tallies.get(name) ?? this.#earlier.tallies.get(name);
    this.#earlier.tallies.delete(name);
    const isLower = known !== undefined && compareRanks(reported.rank, known.expired.rank) < 0;
    const expired = isLower ? known.expired : reported;
    const reporters = [...new Set(known?.reporters).add(expiry.reporter)];
    if (reporters.length < (expiries?.countNeededReports(slotId) ?? 1)) {
      this.#recent.tallies.set(name, { reporters, expired });
      return undefined;
    }
    this.#recent.tallies.delete(name);
    this.#recent.delivered.add(name);
    return { ...report, ranks: [expired] };
  }

  #forgetOldReports(): void {
    const nowMs = this.#dependencies.clock.monotonicMs();
    const { delivered, sinceMs, tallies } = this.#recent;
    const ageMs = nowMs - sinceMs;
    if (ageMs < GENERATION_MS && delivered.size + tallies.size < GENERATION_SIZE) return;
    if (ageMs < GENERATION_MS && this.#earlier.tallies.size > 0) this.#onLoss();
    this.#earlier = ageMs < 2 * GENERATION_MS ? this.#recent : beginGeneration(nowMs);
    this.#recent = beginGeneration(nowMs);
  }
}

function beginGeneration(sinceMs: number): Generation {
  return { tallies: new Map(), delivered: new Set(), sinceMs };
}

/** Returns a hash of the message, the key and the time of the expiry. */
function nameOf({ message }: Publication, { keyId }: KeyRank, expiry: ExpiryReport): number {
  const checksum = message === undefined ? 0 : crc32(message.text, crc32(message.channel));
  return checksum * NAME_FACTOR + (((keyId % NAME_FACTOR) + expiry.expiredAtMs) % NAME_FACTOR);
}
