// Finds out what became of commands whose leader failed before it replied. A recall is a barrier
// that names their attempts. Its entry fences these attempts, so each of them is either in an
// earlier entry, whose replies the leader remembers (remembered-replies.ts), or will never be
// executed.

import { KvorumError } from '../../base/errors.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type Barrier, decodeResults, type Result } from '../../protocol/log-commands.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Group } from './group.ts';
import type { Job, JobResult, Lane } from './proposal.ts';
import type { Attempt } from './remembered-replies.ts';
import { hasCopies, requiredCopiesOf } from './required-copies.ts';

/** A job whose outcome depends on whether an attempt was committed. */
export interface OpenJob {
  readonly job: Job;
  /** Undefined if the job is known to have had no effect. */
  readonly attempt: Attempt | undefined;
  /** The result if the attempt was committed. By default it is the remembered one. */
  readonly result?: Result | undefined;
}

/** What the leader has reported (see Recalled), in terms of this node. */
interface Findings {
  readonly found: ReadonlyMap<Attempt, Buffer>;
  readonly completeSinceMs: number;
  readonly members: readonly MemberIndex[];
}

interface Batch {
  readonly attempts: Set<Attempt>;
  readonly findings: Promise<Findings | undefined>;
}

type RunBarrier = (group: Group, barrier: Barrier) => Promise<JobResult>;

const SETTLED = Promise.resolve();

export class Recaller {
  readonly #context: ReplicationContext;
  readonly #run: RunBarrier;
  readonly #batches = new Map<Group, Batch>();

  constructor(context: ReplicationContext, run: RunBarrier) {
    this.#context = context;
    this.#run = run;
  }

  /**
   * Ends the jobs that were executed, and returns the others to their lanes. Resolves with the jobs
   * whose outcome remains unknown. The jobs of a lane must be in their order.
   */
  async recall(group: Group, open: readonly OpenJob[]): Promise<Job[]> {
    const nowMs = this.#context.clock.monotonicMs();
    const jobs = open.map(({ job }) => job);
    // Clients of programs may wait longer, because the reply can hold a job that was popped.
    const isPatient = ({ command, state }: Job) => command.kind === 'program' && state === 'sent';
    if (jobs.every((job) => job.options.deadlineMs <= nowMs && !isPatient(job))) return jobs;
    for (const job of jobs) {
      job.hasWritten = job.mayHaveWritten;
      // In this state, the router ends a job at its deadline.
      if (!isPatient(job)) job.state = 'logged';
    }
    const batch = this.#batches.get(group) ?? this.#beginBatch(group);
    for (const { attempt } of open) if (attempt !== undefined) batch.attempts.add(attempt);
    const findings = await batch.findings;
    return findings === undefined ? jobs : this.#conclude(group, open, findings);
  }

  /** The recalls of one tick share a barrier, because the leader searches all replies for each. */
  #beginBatch(group: Group): Batch {
    const attempts = new Set<Attempt>();
    const tickEnd = new Promise<void>((resolve) => this.#context.clock.atTickEnd(resolve));
    const findings = tickEnd.then(() => {
      this.#batches.delete(group);
      return this.#ask(group, [...attempts]);
    });
    this.#batches.set(group, { attempts, findings });
    return { attempts, findings };
  }

  async #ask(group: Group, attempts: readonly Attempt[]): Promise<Findings | undefined> {
    const sender = attempts[0]?.sender ?? 0;
    const recall = { sender, numbers: attempts.map(({ number }) => number) };
    const passed = await this.#run(group, { kind: 'barrier', epoch: 0, above: 0, recall });
    const recalled = passed.kind === 'passed' ? passed.recalled : undefined;
    if (recalled?.results.length !== attempts.length) return undefined;
    return {
      found: new Map(attempts.map((attempt, index) => [attempt, recalled.results[index]!])),
      completeSinceMs: this.#context.clock.monotonicMs() - recalled.completeMs,
      members: recalled.members,
    };
  }

  #conclude(
    group: Group,
    open: readonly OpenJob[],
    { completeSinceMs, found, members }: Findings,
  ): Job[] {
    /** The lanes in which a later job may have had an effect. */
    const overtaken = new Set<Lane>();
    const outcomes = open.toReversed().map(({ attempt, job, result }): Result => {
      const encoded = attempt && found.get(attempt);
      const wasExecuted = encoded !== undefined && encoded.length > 0;
      const isForgotten = attempt !== undefined && attempt.sentMs <= completeSinceMs;
      if (!wasExecuted && !(isForgotten && job.hasWritten)) {
        return { kind: overtaken.has(job.lane) ? 'late' : 'refused' };
      }
      overtaken.add(job.lane);
      const known = wasExecuted ? (result ?? decodeResult(encoded)) : undefined;
      return (known && this.#withReceipt(known, { group, job, members })) ?? { kind: 'unknown' };
    });
    const unknown: Job[] = [];
    for (const [index, outcome] of outcomes.reverse().entries()) {
      const { job } = open[index]!;
      if (outcome.kind === 'unknown') unknown.push(job);
      else if (outcome.kind === 'refused') job.refuse();
      else job.finish(outcome);
    }
    return unknown;
  }

  /** Returns undefined if the write has fewer copies than its client wants. */
  #withReceipt(
    result: Result,
    { group, job, members }: { group: Group; job: Job; members: readonly MemberIndex[] },
  ): Result | undefined {
    const { view } = this.#context;
    if (!(result.kind === 'ok' || result.kind === 'executed') || !result.receipt) return result;
    const need = requiredCopiesOf(view, group, job);
    if (need !== undefined && !hasCopies(view, need, members)) return undefined;
    const nodes = members.map((member) => view.nodeId(member));
    return { ...result, receipt: { ...result.receipt, nodes, settled: SETTLED } };
  }
}

function decodeResult(encoded: Buffer): Result | undefined {
  try {
    return decodeResults(encoded)[0];
  } catch (error) {
    if (!(error instanceof KvorumError)) throw error;
    return undefined;
  }
}
