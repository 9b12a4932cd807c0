// Remembers which restore has begun in a keyspace and has not ended, so that the status shows it,
// and the same command may continue it although the keyspace has keys. Every live member stores the
// begin and the end (restore-records.ts), and the latest record wins. While a member takes a
// restore for unfinished, it compares the records of all members, and repairs those that are
// behind. A flush of the keyspace also ends its restore. If all records are lost, the same command
// asks for `--missing`.

import { KvorumError, messageOf } from '../../../base/errors.ts';
import { ALL_SLOTS, type KeyspaceNumber } from '../../../base/ids.ts';
import { SlotSet } from '../../../base/slot-set.ts';
import type { HybridTime } from '../../../dynamo/causality/hybrid-clock.ts';
import {
  EMPTY_VECTOR,
  mergeVectors,
  type VersionVector,
} from '../../../dynamo/causality/version-vector.ts';
import type { MemberIndex, SlotAt } from '../../../dynamo/protocol/addressing.ts';
import type { ReplicationContext } from '../../../dynamo/replication/replica/context.ts';
import {
  type DeletedSlots,
  type DeletesQuery,
  findDeletedSlots,
  mergeWatermarks,
} from './deleted-slots.ts';
import { askLiveMembers } from './load-link.ts';
import { findMissingCopies } from './load-quorum.ts';
import type { LoadSteps, RunStep } from './load-steps.ts';
import { ENDED, type RestoreRecord, RestoreRecords } from './restore-records.ts';

/** A member that has missed the begin or the end of a restore learns of it within this time. */
const REPAIR_INTERVAL_MS = 5_000;
const NOT_RECORDED = new KvorumError(
  'NO_ANSWER',
  'no member could record the state of the restore',
  'Run the command again when "kvorum status" shows a healthy cluster.',
);

/** What has happened to a keyspace since its unfinished restore began at `time`. */
export interface RestoreSurvey extends DeletedSlots {
  readonly time: HybridTime;
}

type RecordsByMember = ReadonlyMap<MemberIndex, readonly RestoreRecord[]>;

type PurgeCheck = (at: SlotAt) => boolean;

function defineTopics(context: ReplicationContext, own: RestoreRecords, isInPurge: PurgeCheck) {
  return {
    'read-restores': (keyspaces: readonly KeyspaceNumber[]) => own.read(keyspaces),
    'write-restores': (records: readonly RestoreRecord[]) => own.write(records),
    'read-watermarks': (keyspace: KeyspaceNumber) => mergeWatermarks(context, keyspace),
    'find-deletes': (query: DeletesQuery) => {
      const { dated, doubtful } = findDeletedSlots(context, query, isInPurge);
      return { dated: dated.spans(), doubtful: doubtful.spans() };
    },
  };
}

export class UnfinishedRestores {
  readonly #context: ReplicationContext;
  readonly #own: RestoreRecords;
  readonly #runStep: RunStep<ReturnType<typeof defineTopics>>;
  #hasReadOwn = false;
  /** The monotonic time of the next repair, which is infinite during a repair. */
  #repairDueMs = 0;

  constructor(context: ReplicationContext, steps: LoadSteps, isInPurge: PurgeCheck) {
    this.#context = context;
    this.#own = new RestoreRecords(context);
    this.#runStep = steps.serve(defineTopics(context, this.#own, isInPurge));
  }

  /** Returns the keyspaces with unfinished restores, as far as this member knows. */
  listKnown(): KeyspaceNumber[] {
    return this.#listKeyspaces().filter((keyspace) => this.#own.isUnfinished(keyspace));
  }

  tick(nowMs: number): void {
    if (nowMs < this.#repairDueMs) return;
    if (!this.#hasReadOwn || this.listKnown().length > 0) void this.#repair();
  }

  /** Returns the sources by their keyspaces. */
  async list(): Promise<Map<KeyspaceNumber, string>> {
    const latest = selectLatest(await this.#readAll(this.#listKeyspaces()));
    const unfinished = latest.filter(({ source }) => source !== ENDED);
    return new Map(unfinished.map(({ keyspace, source }) => [keyspace, source]));
  }

  /**
   * Resolves when the records are durable on all members that can store them. Rejects with
   * NO_ANSWER if no member can.
   */
  async begin(sources: ReadonlyMap<KeyspaceNumber, string>): Promise<void> {
    const time = this.#context.replica.hybridClock.next();
    const records = [...sources].map(async ([keyspace, source]) => {
      return { keyspace, time, source, purged: await this.#mergeAllWatermarks(keyspace) };
    });
    await this.#writeAll(await Promise.all(records));
  }

  /** Resolves and rejects like begin(). */
  end(keyspaces: readonly KeyspaceNumber[]): Promise<void> {
    const time = this.#context.replica.hybridClock.next();
    return this.#writeAll(keyspaces.map((keyspace) => ({ keyspace, time, source: ENDED })));
  }

  /** Like end(), but sends nothing in the usual case, and logs a failure instead of rejecting. */
  async endIfKnown(keyspace: KeyspaceNumber): Promise<void> {
    if (this.#own.isUnfinished(keyspace)) await this.#logFailure(this.end([keyspace]));
  }

  /**
   * The caller must keep purges from beginning, by a load. Rejects with BAD_OPTION if no restore is
   * unfinished, and with NOT_ENOUGH_REPLICAS.
   */
  async survey(keyspace: KeyspaceNumber): Promise<RestoreSurvey> {
    const { view } = this.#context;
    const [record] = selectLatest(await this.#readAll([keyspace]));
    if (record === undefined || record.source === ENDED) {
      const why = `no restore into keyspace "${view.keyspace(keyspace).name}" is unfinished`;
      throw new KvorumError('BAD_OPTION', why, 'It may just have ended. Run the command again.');
    }
    const { purged = EMPTY_VECTOR, time } = record;
    const reports = await askLiveMembers(view, (member) => {
      return this.#runStep(member, 'find-deletes', { keyspace, purged });
    });
    const shortage = findMissingCopies(view, { keyspace, ...ALL_SLOTS }, [...reports.keys()]);
    if (shortage !== undefined) throw shortage;
    const unite = (kind: keyof DeletedSlots) => {
      const sets = reports.values().map((report) => SlotSet.ofSpans(report[kind]));
      return sets.reduce((all, each) => all.union(each), SlotSet.NONE);
    };
    const doubtful = unite('doubtful');
    return { time, dated: unite('dated').without(doubtful), doubtful };
  }

  #listKeyspaces(): KeyspaceNumber[] {
    return this.#context.view.keyspaces.map(({ number }) => number);
  }

  #readAll(keyspaces: readonly KeyspaceNumber[]): Promise<RecordsByMember> {
    const { view } = this.#context;
    return askLiveMembers(view, (member) => this.#runStep(member, 'read-restores', keyspaces));
  }

  async #writeAll(records: readonly RestoreRecord[]): Promise<void> {
    const { view } = this.#context;
    const stored = await askLiveMembers(view, (at) => this.#runStep(at, 'write-restores', records));
    if (stored.size === 0) throw NOT_RECORDED;
  }

  /** A watermark that is missing from the result can only make more slots doubtful. */
  async #mergeAllWatermarks(keyspace: KeyspaceNumber): Promise<VersionVector> {
    const { view } = this.#context;
    const all = await askLiveMembers(view, (at) => this.#runStep(at, 'read-watermarks', keyspace));
    return all.values().reduce(mergeVectors, EMPTY_VECTOR);
  }

  async #repair(): Promise<void> {
    this.#repairDueMs = Number.POSITIVE_INFINITY;
    await this.#logFailure(this.#spreadLatest());
    this.#repairDueMs = this.#context.clock.monotonicMs() + REPAIR_INTERVAL_MS;
  }

  async #logFailure(operation: Promise<void>): Promise<void> {
    try {
      await operation;
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      this.#context.log.warn('records of restores not updated', { why: messageOf(error) });
    }
  }

  async #spreadLatest(): Promise<void> {
    if (!this.#hasReadOwn) {
      this.#hasReadOwn = true;
      await this.#own.read(this.#listKeyspaces());
    }
    const keyspaces = this.listKnown();
    if (keyspaces.length === 0) return;
    const reports = await this.#readAll(keyspaces);
    const latest = selectLatest(reports);
    await askLiveMembers(this.#context.view, async (member) => {
      const known = reports.get(member);
      if (known === undefined) return;
      const missed = latest.filter(({ keyspace, time }) => {
        return !known.some((each) => each.keyspace === keyspace && each.time === time);
      });
      if (missed.length > 0) await this.#runStep(member, 'write-restores', missed);
    });
  }
}

/** Returns the latest record of each keyspace. */
function selectLatest(reports: RecordsByMember): RestoreRecord[] {
  // A member that has only caught up with an earlier flush takes its record for ended, so a source
  // sorts after an end of the same time.
  const records = [...reports.values()].flat();
  records.sort((a, b) => a.time - b.time || a.source.length - b.source.length);
  return [...new Map(records.map((record) => [record.keyspace, record])).values()];
}
