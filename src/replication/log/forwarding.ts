// Sends jobs to the leader of their group, and returns the results of the jobs that other nodes
// send. A command that may have arrived is sent again only if the log proves that it has had no
// effect, so no command is executed twice.

import { KvorumError } from '../../base/errors.ts';
import type { KeyspaceNumber } from '../../base/ids.ts';
import { lastPositionOf } from '../../causality/position.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { callPeer, type PeerResponse } from '../../protocol/cluster-view.ts';
import {
  type Command,
  decodeResults,
  encodeCommands,
  encodeResults,
  type Result,
} from '../../protocol/log-commands.ts';
import type { ExecuteReply } from '../../protocol/log-messages.ts';
import type { Reply } from '../../protocol/messages.ts';
import { transferMs } from '../load/admission.ts';
import { GRACE_MS, mayRepeat } from '../quorum/forwarder.ts';
import type { LeaderClocks } from '../quorum/leader-clocks.ts';
import type { ReplicationContext } from '../replica/context.ts';
import type { Group } from './group.ts';
import type { PassBarrier } from './hand-over.ts';
import type { Job, Lane } from './job.ts';
import type { Leaders } from './leaders.ts';

/** Results are sent in parts of this size. */
const PART_BYTES = 8 * 1024 * 1024;
/** How long a node that gossip reports as down may still respond, because it may be stopping. */
const FAREWELL_MS = 500;

interface ForwardingDependencies {
  readonly context: ReplicationContext;
  readonly clocks: LeaderClocks;
  readonly leaders: Leaders;
  readonly pass: PassBarrier;
  /** Reads the key of a write on its leader. Resolves with its last position, or Infinity. */
  readonly readPosition: (keyspace: KeyspaceNumber, write: LoggedWrite) => Promise<number>;
}

export type LoggedWrite = Extract<Command, { kind: 'write' }>;

/** What this node knew of a group before it sent commands. */
interface KnownAtSending {
  /** The last term in which the writes that #endLost() waits for may be executed. */
  readonly termMax: number;
  readonly committed: number;
}

interface InFlight {
  readonly member: MemberIndex;
  readonly sentMs: number;
  readonly giveUp: () => void;
}

export class Forwarding {
  readonly #dependencies: ForwardingDependencies;
  readonly #inFlight = new Set<InFlight>();
  /** The parts of long results that their nodes have not fetched yet, by token. */
  readonly #unfetched = new Map<number, Buffer>();

  constructor(dependencies: ForwardingDependencies) {
    this.#dependencies = dependencies;
  }

  /** Stops waiting for members that are down, although their connections have not broken. */
  sweep(nowMs: number): void {
    const { view } = this.#dependencies.context;
    for (const { giveUp, member, sentMs } of this.#inFlight) {
      if (!view.isAlive(member) && nowMs - sentMs >= FAREWELL_MS) giveUp();
    }
  }

  /** Sends jobs of one group, whose lanes must not interleave. Every job ends or is refused. */
  async send(group: Group, member: MemberIndex, jobs: readonly Job[]): Promise<void> {
    const termMax = Math.max(group.seenTerm, group.log.term);
    const committed = Math.max(group.seenCommitted, group.committed);
    for (const job of jobs) job.state = 'sent';
    const response = await this.#request(group, member, jobs, termMax);
    const results = response.kind === 'log-executed' && (await this.#resultsOf(member, response));
    if (response.kind === 'log-executed' && results && results.length === jobs.length) {
      this.#learn(group, member, response);
      for (const [index, result] of results.entries()) {
        if (result.kind === 'refused') jobs[index]?.refuse();
        else jobs[index]?.finish(result);
      }
      return;
    }
    this.#dependencies.leaders.forget(group, member);
    const wasSent = response.kind === 'lost' ? response.wasSent : response.kind !== 'refused';
    if (wasSent) await this.#endLost(group, jobs, { termMax, committed });
    else for (const job of jobs) job.refuse();
  }

  /**
   * Ends jobs whose results are lost. A delete or expiry change returns to its lane instead if a
   * later term has begun, and its key has no logged write after the position that preceded the
   * request.
   */
  async #endLost(group: Group, jobs: readonly Job[], { termMax, committed }: KnownAtSending) {
    const { context, readPosition } = this.#dependencies;
    const { isLinearizable, number } = context.view.keyspace(group.id.keyspace);
    const isRetried = (job: Job) => this.#isRepeatable(job) && job.lane.isLastOpen(job);
    const held = new Set(isLinearizable ? jobs : jobs.filter(isRetried));
    for (const job of jobs) if (!held.has(job)) job.abandon();
    const mayHaveWritten = [...held].some((job) => job.mayHaveWritten);
    const isFenced = mayHaveWritten && (await this.#outlast(group, termMax, [...held]));
    const ending = [...held].map(async (job) => {
      const isKnown = isFenced && isRetried(job);
      const position = isKnown ? await readPosition(number, job.command as LoggedWrite) : Infinity;
      if (position <= committed) job.refuse();
      else job.abandon();
    });
    await Promise.all(ending);
  }

  /** A node that only relays a job leaves that decision to the job's first node. */
  #isRepeatable({ command, options }: Job): boolean {
    if (command.kind !== 'write' || options.hops !== undefined) return false;
    return mayRepeat(this.#dependencies.context.view.keyspace(options.keyspace), command.request);
  }

  #request(group: Group, member: MemberIndex, jobs: readonly Job[], termMax: number) {
    const { clocks, context } = this.#dependencies;
    const { isLinearizable } = context.view.keyspace(group.id.keyspace);
    const sentMs = context.clock.monotonicMs();
    let [stream, longestMs, hops] = [0, 0, 0];
    let lane: Lane | undefined;
    const commands = encodeCommands(
      jobs.map((job) => {
        const { command, lane: own, options } = job;
        const leftMs = Math.max(0, Math.floor(options.deadlineMs - sentMs));
        if (own !== lane) [stream, lane] = [stream + 1, own];
        longestMs = Math.max(longestMs, leftMs);
        hops = Math.max(hops, options.hops ?? 0);
        const isFenced = isLinearizable ? job.mayHaveWritten : this.#isRepeatable(job);
        const ownMax = options.termMax ?? (isFenced ? termMax : Infinity);
        return { command, stream, leftMs, termMax: ownMax, home: options.home };
      }),
    );
    const { keyspace, members } = group.id;
    const build = (theirMs: number) => {
      return { kind: 'log-execute', keyspace, members, sentMs: theirMs, hops, commands } as const;
    };
    const { promise, resolve } = Promise.withResolvers<PeerResponse>();
    const inFlight = { member, sentMs, giveUp: () => resolve({ kind: 'lost', wasSent: true }) };
    this.#inFlight.add(inFlight);
    // These writes must wait for a later term anyway, and a live leader replies before that.
    const mayWait = isLinearizable && jobs.some((job) => job.mayHaveWritten);
    const onBroken = () => void this.#outlast(group, termMax, jobs).then(inFlight.giveUp);
    const budgetMs = longestMs + GRACE_MS;
    void clocks.forward(member, build, budgetMs, mayWait ? onBroken : undefined).then(resolve);
    return promise.finally(() => this.#inFlight.delete(inFlight));
  }

  /** Returns undefined if a part is lost. */
  async #resultsOf(member: MemberIndex, first: ExecuteReply): Promise<Result[] | undefined> {
    const { peers, requestMs } = this.#dependencies.context;
    const parts = [first.results];
    for (let { token } = first; token !== 0; ) {
      const request = { kind: 'log-results', token } as const;
      const next = await callPeer(peers, member, request, requestMs + transferMs(PART_BYTES));
      if (next.kind !== 'log-executed') return undefined;
      parts.push(next.results);
      token = next.token;
    }
    try {
      return decodeResults(parts.length === 1 ? first.results : Buffer.concat(parts));
    } catch (error) {
      if (!(error instanceof KvorumError)) throw error;
      return undefined;
    }
  }

  #learn(group: Group, member: MemberIndex, { committed, leader, term }: ExecuteReply): void {
    const { context, leaders } = this.#dependencies;
    const { view } = context;
    group.seenTerm = Math.max(group.seenTerm, term);
    group.seenCommitted = Math.max(group.seenCommitted, committed);
    if (group.leadership !== undefined) return;
    if (leader === undefined || leader === view.self) leaders.forget(group, member);
    // If the leader cannot be reached from here, the member goes on relaying.
    else group.leader = group.id.members.includes(leader) && view.isAlive(leader) ? leader : member;
  }

  /**
   * Waits until no leader can log the lost writes: their deadlines have passed, or a later term
   * has begun. In a linearizable keyspace, the next read must settle a write whose outcome is
   * unknown. Resolves with whether a later term has begun.
   */
  async #outlast(group: Group, termMax: number, jobs: readonly Job[]): Promise<boolean> {
    const { context, pass } = this.#dependencies;
    const { clock } = context;
    const term = Math.max(termMax, ...jobs.map(({ options }) => options.termMax ?? 0));
    const endMs = Math.max(...jobs.map(({ options }) => options.deadlineMs));
    if (clock.monotonicMs() >= endMs) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = clock.after(endMs - clock.monotonicMs(), () => resolve(false));
    if (Number.isFinite(term)) {
      const passing = pass(group, { kind: 'barrier', epoch: 0, above: lastPositionOf(term) });
      void passing.then((position) => position !== undefined && resolve(true));
    }
    return await promise.finally(() => timer.cancel());
  }

  /** Returns the reply to `log-execute`. */
  reply(group: Group, results: readonly Result[]): Reply {
    const { view } = this.#dependencies.context;
    const leader = group.leadership === undefined ? group.liveLeader() : view.self;
    const term = group.leadership?.term ?? Math.max(group.seenTerm, group.log.term);
    const part = this.#firstPartOf(encodeResults(results));
    return { kind: 'log-executed', leader, term, committed: group.committed, ...part };
  }

  /** Returns the reply to `log-results`. */
  nextPart(token: number): Reply {
    const rest = this.#unfetched.get(token);
    if (rest === undefined) {
      const why = 'the results have been discarded';
      return {
        kind: 'refused',
        code: 'NO_ANSWER',
        why,
        fix: 'Read the keys to learn the outcome.',
      };
    }
    this.#unfetched.delete(token);
    return {
      kind: 'log-executed',
      leader: undefined,
      term: 0,
      committed: 0,
      ...this.#firstPartOf(rest),
    };
  }

  #firstPartOf(results: Buffer): Pick<ExecuteReply, 'results' | 'token'> {
    if (results.length <= PART_BYTES) return { results, token: 0 };
    const { clock, random, requestMs } = this.#dependencies.context;
    const token = random.u32() || 1;
    this.#unfetched.set(token, results.subarray(PART_BYTES));
    clock.after(requestMs + transferMs(PART_BYTES), () => this.#unfetched.delete(token));
    return { results: results.subarray(0, PART_BYTES), token };
  }
}
