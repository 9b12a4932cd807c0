// Counts the situations that simulation runs have reached, because a run proves nothing about a
// situation that it never reaches. The counts come from node logs and metrics, client responses and
// injected faults; the product contains no code for this.

import type { NodeMetrics } from '../../src/cluster/node/metrics.ts';
import type { DiskImage } from '../cluster/disk-image.ts';
import type { FaultCounts } from '../faults/faults.ts';
import type { MoveCounts } from '../faults/moves.ts';
import type { History } from '../oracles/history.ts';
import type { LogLine } from '../world/sim-machine.ts';

/** Maps a situation name to its number of occurrences. */
export type CoverageCounts = Record<string, number>;

export const COMMIT_ACROSS_GROUPS = 'a transaction commits across groups';

/** Maps a log event to the situation that it indicates. */
const SITUATION_BY_LOG_EVENT: Readonly<Record<string, string>> = {
  'node suspect': 'a member is suspected',
  'node down': 'a member goes down',
  'node left': 'a member leaves in order',
  'node slow': 'a member is slow',
  'node disk-full': 'others hear of a full disk',
  'incarnation-renewed': 'a new incarnation in the middle of a life',
  'log-tail-cut': 'a torn tail of the log is cut',
  'log-poisoned': 'a failed sync poisons a log',
  'disk-full': 'a disk is full',
  'disk-full-healed': 'a disk has space again',
  'disk-space-low': 'a disk is below its reserve',
  'start failed': 'a start fails, and is tried again',
  'leftover-removed': 'a start finds what a crash has left',
  'hint not delivered': 'a hint cannot be delivered',
  'not compared': 'a comparison fails',
  'deleted keys not forgotten': 'a purge fails on the disk',
  dropped: 'whole tables are dropped',
  'watermarks written anew': 'damaged watermarks are written anew',
  'damaged hints dropped': 'damaged hints are dropped',
  topology: 'a node takes another topology',
  'table received': 'a node receives a table',
  'transfer interrupted': 'a transfer is interrupted',
  'given-up slots dropped': 'a node drops slots that have moved away',
};

/** Situations that are counted from a node's metrics when the node stops or crashes. */
const COUNTERS: Readonly<Record<string, (metrics: NodeMetrics) => number>> = {
  'a hint is written': ({ hints }) => hints.kept,
  'a hint is delivered': ({ hints }) => hints.delivered,
  'a hint is refused for want of room': ({ hints }) => hints.refused,
  'a life ends with hints': ({ hintsPending }) => hintsPending.size,
  'a read repairs': ({ reads }) => reads.repairsSent,
  'a read fetches a value': ({ reads }) => reads.valuesFetched,
  'the holder of a lease answers alone': ({ fastPath }) => fastPath.leases.localReads,
  'a lease is revoked': ({ fastPath }) => fastPath.leases.events.revoked,
  'a write outwaits a lease': ({ fastPath }) => fastPath.leases.events.late,
  'a late read is hedged': ({ hedges }) => hedges.hedges,
  'a read has no answer': ({ gets }) => gets['no-answer'],
  'a write is indeterminate': ({ writes }) => writes.indeterminate,
  'a write is not applied': ({ writes }) => writes['not-applied'],
  'a condition fails': ({ writes }) => writes['condition-failed'],
  'a leader is elected': ({ log }) => log.electionsWon,
  'a leadership is transferred': ({ log }) => log.transfers,
  'a batch waits for the disk': ({ log }) => log.reruns.disk,
  'a check finds a newer value': ({ log }) => log.reruns.newer,
  'a transaction is set apart': ({ log }) => log.largeTransactions,
  [COMMIT_ACROSS_GROUPS]: ({ log }) => log.acrossGroups.commits,
  'a transaction across groups has a conflict': ({ log }) => log.acrossGroups.conflict,
  'a leader recovers a transaction across groups': ({ log }) => log.acrossGroups.recovered,
  'a command runs without a majority': ({ log }) => log.direct,
  'a context is closed': ({ objects }) => objects.contextsClosed,
  'digests differ, and lead to keys': ({ antiEntropy }) => antiEntropy.slotsRepaired,
  'anti-entropy sends a key': ({ antiEntropy }) => antiEntropy.keysSent,
  'anti-entropy fetches a key': ({ antiEntropy }) => antiEntropy.keysFetched,
  'a watermark is raised': ({ purging }) => purging.watermarksRaised,
  'something dead is erased': ({ purging }) => purging.erased,
  'purging waits for a member': ({ purgeWaits }) => purgeWaits.size,
  'a question is lost': ({ peers }) => peers.requestsLost,
  'gossip is lost': ({ gossipExchangesLost }) => gossipExchangesLost,
  'a memtable is flushed': ({ engine }) => engine.flushes,
  'tables are compacted': ({ engine }) => engine.compactions,
  'a life ends in a flush': ({ engine }) => engine.sealedMemtables,
  'a life ends in a compaction': ({ engine }) => engine.compactionsRunning,
  'values are moved': ({ engine }) => engine.valueBytesMoved,
  'expired values are stripped': ({ engine }) => engine.expiredBytesStripped,
  'a write is slowed down': ({ engine }) => engine.writesDelayed,
  'a write is refused for overload': ({ engine }) => engine.writesRefused,
  'background work fails': ({ engine }) => engine.backgroundFailures,
  'a log is replayed': ({ engine }) => engine.batchesRecovered,
  'a filter is asked': ({ engine }) => engine.filterChecks,
  'everything is scrubbed once': ({ engine }) => engine.scrub.passes,
  'the check of the disk finds damage': ({ engine }) => engine.scrub.damageFound,
  'a read meets damage': ({ engine }) => engine.corruptReads,
  'a rolled-back disk is detected': ({ rollbacks }) => rollbacks,
  'a damaged slot is dropped': ({ damagedSlotsDropped }) => damagedSlotsDropped,
};

/** The data that is available after a run has finished. */
export interface RunEvidence {
  readonly history: History;
  readonly faults: FaultCounts;
  readonly disks: ReadonlyMap<string, DiskImage>;
  /** Names of nodes whose disk was replaced by an empty one. */
  readonly wiped: ReadonlySet<string>;
  readonly moves: MoveCounts;
}

const EVIDENCE: Readonly<Record<string, (evidence: RunEvidence) => number>> = {
  'power is cut': ({ faults }) => faults.powerCuts,
  'a disk is lost': ({ faults }) => faults.disksLost,
  'a disk goes back in time': ({ faults }) => faults.disksRestored,
  'a bit rots': ({ faults }) => faults.bitsRotten,
  'a disk is replaced that rotted': ({ faults }) => faults.disksRotten,
  'a member joins': ({ moves }) => moves.joined,
  'a member is replaced': ({ moves }) => moves.replaced,
  'a member leaves for good': ({ moves }) => moves.left,
  'a member is declared lost': ({ moves }) => moves.lost,
  'a member gets another capacity': ({ moves }) => moves.resized,
  'a plan is cancelled': ({ moves }) => moves.cancelled,
  'a cancellation ends without a member': ({ moves }) => moves.cancelledWithout,
  'a keyspace is gathered or spread': ({ moves }) => moves.repartitioned,
  'a keyspace gets other copies': ({ moves }) => moves.recopied,
  'a keyspace is created': ({ moves }) => moves.created,
  'a keyspace is dropped': ({ moves }) => moves.dropped,
  'a wiped node is rebuilt': ({ disks, wiped }) =>
    [...wiped].filter((name) => disks.get(name)?.objects.size !== 0).length,
  'a fallback counts for W': ({ history }) => history.writes.filter((w) => w.isSloppy).length,
  'a forwarded write depends on the value': ({ history }) =>
    history.writes.filter((w) => w.isForwarded && w.seen !== undefined).length,
  'a client sees siblings': ({ history }) => history.siblingsSeen,
  'a keyspace is flushed': ({ history }) => history.flushes.filter((f) => f.isDone).length,
  'a flush is refused': ({ history }) => history.flushes.filter((f) => !f.isDone).length,
  'an acknowledgement is checked on the disks': ({ history }) => history.inspections,
  'a plain read is confirmed': ({ history }) => history.plainResponses.getsConfirmed,
  'a plain read is repeated': ({ history }) => history.plainResponses.getsRepeated,
  'a plain put is confirmed': ({ history }) => history.plainResponses.putsConfirmed,
  'a plain put leaves its batch': ({ history }) => history.plainResponses.putsResumed,
  'a session reads': ({ history }) => history.sessionReads.length,
};

const COMPACTED_DAMAGE = 'a compaction meets damage';
const RECLAIMED = 'a table is rewritten for its dead bytes';

export const SITUATIONS: readonly string[] = [
  ...new Set(Object.values(SITUATION_BY_LOG_EVENT)),
  'a member that was down comes back',
  COMPACTED_DAMAGE,
  RECLAIMED,
  ...Object.keys(COUNTERS),
  ...Object.keys(EVIDENCE),
];

export class Coverage {
  readonly counts: CoverageCounts = Object.fromEntries(SITUATIONS.map((name) => [name, 0]));

  addLogLine({ event, fields }: LogLine): void {
    const name = SITUATION_BY_LOG_EVENT[event];
    if (name !== undefined) this.#add(name, 1);
    if (event === 'compacted' && fields.kind === 'reclaim') this.#add(RECLAIMED, 1);
    if (event === 'damage-found' && fields.foundBy === 'compaction') this.#add(COMPACTED_DAMAGE, 1);
    const isBack = event === 'node alive' && fields.was === 'down';
    if (isBack) this.#add('a member that was down comes back', 1);
  }

  /** Adds the situations that a node's metrics show. Call it when the node stops or crashes. */
  addMetrics(metrics: NodeMetrics): void {
    for (const [name, counted] of Object.entries(COUNTERS)) this.#add(name, counted(metrics));
  }

  addEvidence(evidence: RunEvidence): void {
    for (const [name, counted] of Object.entries(EVIDENCE)) this.#add(name, counted(evidence));
  }

  #add(name: string, count: number): void {
    this.counts[name] = (this.counts[name] as number) + count;
  }
}
