// Checks each read response at the moment it arrives.
//
//   O2   came back: no read that begins after a flush returns a value that was flushed.
//   O10  stale: because R + W > N, a quorum read knows every write that primaries acknowledged
//        before it. Under the rule `latest` it never returns a value whose write had ended before
//        such a write began, whatever the clocks say.
//   O11  premature: a power cut takes back no value that a client has read: at least one of the
//        nodes in the receipt has it durably. Checked for writes whose outcome is still unknown.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { covers } from '../../src/dynamo/causality/version-vector.ts';
import type { GetOutcome } from '../../src/dynamo/protocol/request.ts';
import { LATEST, type SimCluster } from '../cluster/cluster.ts';
import { knowsOrMarks } from '../cluster/disk-image.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { DiskInspector } from './disk-inspector.ts';
import { type History, isAfter, mayHaveMissed, type WriteRecord } from './history.ts';

export interface Read {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  readonly startMs: number;
  /** Whether the read quorum intersects every write quorum. */
  readonly isQuorum: boolean;
}

export interface ReadWitnessDependencies {
  readonly cluster: SimCluster;
  readonly history: History;
  readonly random: SimRandom;
  readonly inspector: DiskInspector;
  /**
   * Whether all clocks agree. Only then do writes that involve fallbacks also follow real-time
   * order.
   */
  readonly areClocksRight: boolean;
}

type AnsweredRead = Exclude<GetOutcome, { kind: 'no-answer' }>;
type Found = Extract<GetOutcome, { kind: 'found' }>;

/**
 * Probability of a disk inspection for a response that contains a value whose write has an unknown
 * outcome.
 */
const INSPECTION_CHANCE = 0.2;

export class ReadWitness {
  readonly #dependencies: ReadWitnessDependencies;
  readonly #checks: Promise<void>[] = [];

  constructor(parts: ReadWitnessDependencies) {
    this.#dependencies = parts;
  }

  /** Checks a read response. Must be called synchronously when the response arrives. */
  check(read: Read, outcome: GetOutcome): void {
    if (outcome.kind === 'no-answer' || outcome.receipt.fallbacks.length > 0) return;
    const { violations } = this.#dependencies.history;
    if (read.isQuorum) violations.push(...this.#staleness(read, outcome));
    if (outcome.kind !== 'found') return;
    if (read.isQuorum) violations.push(...this.#flushedButReturned(read, outcome));
    this.#maybeCheckDisks(read, outcome);
  }

  /** Checks the response to a fast-path read. `value` is undefined if the key was not found. */
  checkValue(read: Omit<Read, 'isQuorum'>, value: string | undefined): void {
    const { history, areClocksRight } = this.#dependencies;
    const { keyspace, key, startMs } = read;
    const what = `stale: a fast-path read of ${keyspace}/${key}`;
    const acknowledged = this.#acknowledgedBefore(read);
    if (value === undefined) {
      const lacking = acknowledged.find((write) => !this.#mayHaveBeenRemoved(write));
      if (lacking === undefined) return;
      history.violations.push(`${what} found nothing after ${lacking.value}`);
      return;
    }
    const shown = history.writeOf(value);
    if (shown === undefined) {
      history.violations.push(`phantom: ${keyspace}/${key} = ${value}, which was never written`);
      return;
    }
    if (history.mustBeFlushed(shown, startMs)) {
      history.violations.push(`came back: ${keyspace}/${key} = ${value}, which was flushed`);
    }
    if (shown.isSloppy && !(keyspace === LATEST && areClocksRight)) return;
    const newer = acknowledged.find((write) => this.#isNewer(write, shown));
    if (newer === undefined) return;
    history.violations.push(`${what} = ${value} comes after ${newer.value ?? 'a delete'}`);
  }

  /** Resolves when all checks of read responses have finished. */
  async finish(): Promise<void> {
    await Promise.all(this.#checks);
  }

  /** Returns the writes that a quorum of primaries had acknowledged before the read began. */
  #acknowledgedBefore({ keyspace, key, startMs }: Omit<Read, 'isQuorum'>): WriteRecord[] {
    return this.#dependencies.history
      .writesOf(keyspace, key)
      .filter(({ outcome, isSloppy, endMs }) => {
        return outcome === 'ok' && !isSloppy && endMs < startMs;
      });
  }

  /** Whether a delete, an expiry or a flush may be why the key has no value after this write. */
  #mayHaveBeenRemoved(write: WriteRecord): boolean {
    const { history, areClocksRight } = this.#dependencies;
    if (history.mayBeFlushed(write)) return true;
    return history.writesOf(write.keyspace, write.key).some((other) => {
      if (other.outcome === 'not-applied') return false;
      const isDead = other.value === undefined || other.expiresAt > 0;
      const isInOrder = areClocksRight || !(other.isSloppy || mayHaveMissed(write, other));
      return isDead && !(other.endMs + 1 < write.startMs && isInOrder);
    });
  }

  #staleness(read: Read, outcome: AnsweredRead): string[] {
    const { history, areClocksRight } = this.#dependencies;
    const { keyspace, key } = read;
    const acknowledged = this.#acknowledgedBefore(read);
    const what = `stale: a read of ${keyspace}/${key}`;
    const unknown = acknowledged.filter(({ dot }) => !covers(outcome.context, dot!));
    const findings = unknown.map(({ value }) => `${what} missed ${value ?? 'a delete'}`);
    if (outcome.kind === 'missing') return findings;
    const isLatest = keyspace === LATEST;
    // Writes with a context may legitimately leave concurrent siblings, so only blind writes are
    // checked for order.
    const isBlind = history.writesOf(keyspace, key).every(({ seen }) => seen === undefined);
    if (!isLatest && !isBlind) return findings;
    for (const { value } of outcome.values) {
      const shown = history.writeOf(String(value));
      if (shown === undefined || (shown.isSloppy && !(isLatest && areClocksRight))) continue;
      const newer = acknowledged.find((write) => this.#isNewer(write, shown));
      if (newer !== undefined) findings.push(`${what} = ${shown.value} comes after ${newer.value}`);
    }
    return findings;
  }

  #flushedButReturned({ keyspace, key, startMs }: Read, { values }: Found): string[] {
    const { history } = this.#dependencies;
    const back = values.filter(({ value }) => {
      const write = history.writeOf(String(value));
      return write !== undefined && history.mustBeFlushed(write, startMs);
    });
    return back.map(({ value }) => `came back: ${keyspace}/${key} = ${value}, which was flushed`);
  }

  /** Whether `write` must have replaced `other`, and no flush can have deleted it. */
  #isNewer(write: WriteRecord, other: WriteRecord): boolean {
    const { history, areClocksRight } = this.#dependencies;
    if (!isAfter(write, other) || history.mayBeFlushed(write)) return false;
    return (write.keyspace === LATEST && areClocksRight) || !mayHaveMissed(write, other);
  }

  #maybeCheckDisks(read: Read, found: Found): void {
    const { history, random } = this.#dependencies;
    const isOpen = ({ value }: Found['values'][number]) => {
      return history.writeOf(String(value))?.outcome === 'unknown';
    };
    if (!found.values.some(isOpen) || !random.chance(INSPECTION_CHANCE)) return;
    this.#checks.push(this.#checkDisks(read, found));
  }

  async #checkDisks({ keyspace, key }: Read, { values, receipt }: Found): Promise<void> {
    const { cluster, history, inspector } = this.#dependencies;
    const name = `${keyspace}/${key}`;
    const nodes = receipt.nodes.map((id) => cluster.nameOf(id));
    try {
      const disks = await inspector.inspectAll();
      for (const { value, dot } of values) {
        if (nodes.some((node) => knowsOrMarks(disks.get(node)!, name, dot))) continue;
        history.violations.push(
          `premature: ${name} = ${value} was returned by [${nodes}] before it was durable`,
        );
      }
    } catch (error) {
      history.violations.push(
        `unreadable: a power cut would leave a disk that fails with ${error}`,
      );
    }
  }
}
