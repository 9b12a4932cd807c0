// Checks each answer to a read at the moment it arrives.
//
//   O2   came back: no read that begins after a flush returns a value that was flushed.
//   O10  stale: because R + W > N, a quorum read knows every write that primaries acknowledged
//        before it. Under the rule `latest` it never returns a value whose write had ended before
//        such a write began, whatever the clocks say.
//   O11  premature: a power cut takes back no value that a client has read: at least one of the
//        nodes in the receipt has it durably. Checked for writes whose outcome is still unknown.

import type { KeyspaceNumber } from '../../src/base/ids.ts';
import { covers } from '../../src/causality/version-vector.ts';
import type { GetOutcome } from '../../src/node/store.ts';
import { LATEST, type SimCluster } from '../cluster/cluster.ts';
import { knows } from '../cluster/disk-image.ts';
import type { SimRandom } from '../world/sim-random.ts';
import type { DiskInspector } from './disk-inspector.ts';
import { type History, isAfter, mayHaveMissed, type WriteRecord } from './history.ts';

export interface Read {
  readonly keyspace: KeyspaceNumber;
  readonly key: string;
  readonly startMs: number;
  /** Whether the read quorum shares a node with every write quorum. */
  readonly isQuorum: boolean;
}

export interface ReadWitnessParts {
  readonly cluster: SimCluster;
  readonly history: History;
  readonly random: SimRandom;
  readonly inspector: DiskInspector;
  /**
   * Whether all clocks agree. Only then are writes with fallbacks in the order of real time too.
   */
  readonly areClocksRight: boolean;
}

type Answered = Exclude<GetOutcome, { kind: 'no-answer' }>;
type Found = Extract<GetOutcome, { kind: 'found' }>;

/** Chance of a check, for answers with a value whose write has no known outcome. */
const INSPECTION_CHANCE = 0.2;

export class ReadWitness {
  readonly #parts: ReadWitnessParts;
  readonly #checks: Promise<void>[] = [];

  constructor(parts: ReadWitnessParts) {
    this.#parts = parts;
  }

  /** To be called synchronously when the answer arrives. */
  check(read: Read, outcome: GetOutcome): void {
    if (outcome.kind === 'no-answer' || outcome.receipt.fallbacks.length > 0) return;
    const { violations } = this.#parts.history;
    if (read.isQuorum) violations.push(...this.#staleness(read, outcome));
    if (outcome.kind !== 'found') return;
    if (read.isQuorum) violations.push(...this.#flushedBack(read, outcome));
    this.#maybeCheckDisks(read, outcome);
  }

  /** The same for the answer to a plain read: the value, or undefined if there is none. */
  checkValue(read: Omit<Read, 'isQuorum'>, value: string | undefined): void {
    const { history, areClocksRight } = this.#parts;
    const { keyspace, key, startMs } = read;
    const what = `stale: a plain read of ${keyspace}/${key}`;
    const acknowledged = this.#acknowledgedBefore(read);
    if (value === undefined) {
      const lacking = acknowledged.find((write) => !this.#mayBeGone(write));
      if (lacking === undefined) return;
      history.violations.push(`${what} found nothing after ${lacking.value}`);
      return;
    }
    const shown = history.writeOf(value);
    if (shown === undefined) {
      history.violations.push(`phantom: ${keyspace}/${key} = ${value}, which nobody wrote`);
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

  /** Resolves when all checks are done. */
  async finish(): Promise<void> {
    await Promise.all(this.#checks);
  }

  /** The writes that a quorum of primaries had acknowledged before the read began. */
  #acknowledgedBefore({ keyspace, key, startMs }: Omit<Read, 'isQuorum'>): WriteRecord[] {
    return this.#parts.history.writesOf(keyspace, key).filter(({ outcome, isSloppy, endMs }) => {
      return outcome === 'ok' && !isSloppy && endMs < startMs;
    });
  }

  /** Whether a delete, an expiry or a flush may be why the key has no value after this write. */
  #mayBeGone(write: WriteRecord): boolean {
    const { history, areClocksRight } = this.#parts;
    if (history.mayBeFlushed(write)) return true;
    return history.writesOf(write.keyspace, write.key).some((other) => {
      if (other.outcome === 'not-applied') return false;
      const isDead = other.value === undefined || other.expiresAt > 0;
      const isInOrder = areClocksRight || !(other.isSloppy || mayHaveMissed(write, other));
      return isDead && !(other.endMs + 1 < write.startMs && isInOrder);
    });
  }

  #staleness(read: Read, outcome: Answered): string[] {
    const { history, areClocksRight } = this.#parts;
    const { keyspace, key } = read;
    const acknowledged = this.#acknowledgedBefore(read);
    const what = `stale: a read of ${keyspace}/${key}`;
    const unknown = acknowledged.filter(({ dot }) => !covers(outcome.context, dot!));
    const findings = unknown.map(({ value }) => `${what} knew nothing of ${value ?? 'a delete'}`);
    if (outcome.kind === 'missing') return findings;
    const isLatest = keyspace === LATEST;
    // Otherwise siblings may stand beside each other because their writers said so.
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

  #flushedBack({ keyspace, key, startMs }: Read, { values }: Found): string[] {
    const { history } = this.#parts;
    const back = values.filter(({ value }) => {
      const write = history.writeOf(String(value));
      return write !== undefined && history.mustBeFlushed(write, startMs);
    });
    return back.map(({ value }) => `came back: ${keyspace}/${key} = ${value}, which was flushed`);
  }

  /** Whether `write` must have replaced `other`, and no flush can have deleted it. */
  #isNewer(write: WriteRecord, other: WriteRecord): boolean {
    const { history, areClocksRight } = this.#parts;
    if (!isAfter(write, other) || history.mayBeFlushed(write)) return false;
    return (write.keyspace === LATEST && areClocksRight) || !mayHaveMissed(write, other);
  }

  #maybeCheckDisks(read: Read, found: Found): void {
    const { history, random } = this.#parts;
    const isOpen = ({ value }: Found['values'][number]) => {
      return history.writeOf(String(value))?.outcome === 'unknown';
    };
    if (!found.values.some(isOpen) || !random.chance(INSPECTION_CHANCE)) return;
    this.#checks.push(this.#checkDisks(read, found));
  }

  async #checkDisks({ keyspace, key }: Read, { values, receipt }: Found): Promise<void> {
    const { cluster, history, inspector } = this.#parts;
    const name = `${keyspace}/${key}`;
    const nodes = receipt.nodes.map((id) => cluster.nameOf(id));
    try {
      const disks = await inspector.inspectAll();
      for (const { value, dot } of values) {
        if (nodes.some((node) => knows(disks.get(node)!, name, dot))) continue;
        history.violations.push(
          `premature: ${name} = ${value} was shown by [${nodes}], not durable`,
        );
      }
    } catch (error) {
      history.violations.push(`unreadable: a power cut would leave a disk with ${error}`);
    }
  }
}
