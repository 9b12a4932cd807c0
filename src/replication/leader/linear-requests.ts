// Brings the requests of linearizable keyspaces to the leader of their slot (see leadersOf). If it
// does not take them, the next primary may lead as well; terms keep two of them apart. A write that
// may have arrived is never sent twice.

import { KvorumError, lineOf } from '../../base/errors.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { type Answer, answerOf } from '../../protocol/cluster-view.ts';
import type { Request } from '../../protocol/messages.ts';
import type { Progress } from '../../protocol/quorum-requirement.ts';
import type {
  GetOutcome,
  GetRequest,
  NoAnswer,
  NotApplied,
  TransactionRequest,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { extraMs } from '../load/admission.ts';
import { errorOf, isRequestError } from '../quorum/forwarder.ts';
import { LeaderClocks } from '../quorum/leader-clocks.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { LinearKeys, type Place } from './linear-keys.ts';
import { leadersOf } from './reign.ts';
import type { Reigns } from './reigns.ts';

/** A read that got no answer in this time is sent to the next primary, in milliseconds. */
const READ_MS = 1_000;
/** Added to the time limit of the leader, in milliseconds, for the way of its answer. */
const GRACE_MS = 200;
/** Pause while every primary refuses: one of them is about to be ready. */
const PAUSE_MS = 50;

/** How a request is carried out by this node, and by another one. */
interface Errand<Outcome> {
  here(deadlineMs: number): Promise<Outcome>;
  /** `refused`: the member does not take it, and nothing has happened. */
  at(member: MemberIndex, deadlineMs: number): Promise<Outcome | 'refused'>;
  /** Whether the outcome says that nothing has happened, so that another node may do better. */
  isNothing(outcome: Outcome): boolean;
}

export class LinearRequests {
  readonly #context: ReplicationContext;
  readonly #keys: LinearKeys;
  readonly clocks: LeaderClocks;

  constructor(context: ReplicationContext) {
    this.#context = context;
    this.#keys = new LinearKeys(context);
    this.clocks = new LeaderClocks(context);
  }

  /** Those of this node. */
  get reigns(): Reigns {
    return this.#keys.reigns;
  }

  /** Rejects with BAD_OPTION if the request names a consistency level, and with OVERLOADED. */
  async get(request: GetRequest, place: Place): Promise<GetOutcome> {
    refuseLevel(place, 'R', request.r);
    const { keyspace, key } = request;
    const none = (): NoAnswer => ({ kind: 'no-answer', ...this.#keys.reachable(place) });
    return await this.#atLeader(place, this.#deadlineMs(), none, {
      here: (untilMs) => {
        const reading = this.#keys.get(place, key, untilMs).catch((error: unknown) => {
          if (!(error instanceof KvorumError) || isRequestError(error.code)) throw error;
          if (error.code === 'OVERLOADED') throw error;
          // Its disk may be full, and this node may have to write the key anew.
          return none();
        });
        return this.#inTime(reading, untilMs, none);
      },
      at: async (member, deadlineMs) => {
        const leftMs = Math.min(READ_MS, deadlineMs - this.#context.clock.monotonicMs());
        const answer = await this.#ask(member, { kind: 'coordinate-get', keyspace, key }, leftMs);
        return answer.kind === 'got' ? answer.outcome : 'refused';
      },
      isNothing: ({ kind }) => kind === 'no-answer',
    });
  }

  /** Rejects with BAD_OPTION as get(), and as LinearKeys.write. */
  async write(request: WriteRequest, place: Place): Promise<WriteOutcome> {
    refuseLevel(place, 'W', request.w);
    return await this.#writeAtLeader(place, extraMs(request), {
      here: (untilMs) => this.#keys.write(place, request, untilMs),
      request: (sentMs) => ({ kind: 'coordinate-write', sentMs, ...request }),
    });
  }

  /** Rejects as LinearKeys.transact. */
  async transact(request: TransactionRequest, place: Place): Promise<WriteOutcome> {
    return await this.#writeAtLeader(place, 0, {
      here: (untilMs) => this.#keys.transact(place, request.items, untilMs),
      request: (sentMs) => ({ kind: 'coordinate-together', sentMs, ...request }),
    });
  }

  /**
   * The next three run what another node has forwarded; undefined if this one may not lead. A write
   * came `lateMs` after its client began to wait. It must not begin when the client has been told
   * that nobody knows: from then on reads decide.
   */
  getForwarded({ key }: GetRequest, place: Place): Promise<GetOutcome> | undefined {
    return this.#mayLead(place) ? this.#keys.get(place, key, this.#deadlineMs()) : undefined;
  }

  writeForwarded(
    request: WriteRequest,
    place: Place,
    lateMs: number,
  ): Promise<WriteOutcome> | undefined {
    if (!this.#mayLead(place)) return undefined;
    const deadlineMs = this.#deadlineMs() - lateMs + extraMs(request);
    return this.#writeHere(place, () => this.#keys.write(place, request, deadlineMs));
  }

  transactForwarded(
    { items }: TransactionRequest,
    place: Place,
    lateMs: number,
  ): Promise<WriteOutcome> | undefined {
    if (!this.#mayLead(place)) return undefined;
    const deadlineMs = this.#deadlineMs() - lateMs;
    return this.#writeHere(place, () => this.#keys.transact(place, items, deadlineMs));
  }

  /** Rejects only if the request itself is wrong. */
  async #writeHere(place: Place, write: () => Promise<WriteOutcome>): Promise<WriteOutcome> {
    try {
      return await write();
    } catch (error) {
      // A full disk, for example: another node may lead instead.
      if (!(error instanceof KvorumError) || isRequestError(error.code)) throw error;
      return { ...this.#none(place), why: { code: error.code, message: lineOf(error) } };
    }
  }

  #none(place: Place): NotApplied {
    return { kind: 'not-applied', ...this.#keys.writable(place) };
  }

  #unknown(place: Place): WriteOutcome {
    return { kind: 'indeterminate', ...this.#keys.writable(place) };
  }

  /** The outcome, or what `late` says soon after the deadline: a disk may hang. */
  #inTime<Outcome>(
    working: Promise<Outcome>,
    deadlineMs: number,
    late: () => Outcome,
  ): Promise<Outcome> {
    const { clock } = this.#context;
    return new Promise((resolve, reject) => {
      const leftMs = deadlineMs + GRACE_MS - clock.monotonicMs();
      const timer = clock.after(leftMs, () => resolve(late()));
      working.then(resolve, reject).finally(() => timer.cancel());
    });
  }

  /** `request` gets the time at which this one began by the clock of the leader. */
  #writeAtLeader(
    place: Place,
    moreMs: number,
    {
      here,
      request,
    }: Pick<Errand<WriteOutcome>, 'here'> & { readonly request: (sentMs: number) => Request },
  ): Promise<WriteOutcome> {
    const { clock } = this.#context;
    const begunMs = clock.monotonicMs();
    const deadlineMs = this.#deadlineMs() + moreMs;
    return this.#atLeader<WriteOutcome>(place, deadlineMs, () => this.#none(place), {
      here: (untilMs) => {
        const writing = this.#writeHere(place, () => here(untilMs));
        return this.#inTime(writing, untilMs, () => this.#unknown(place));
      },
      at: async (member, untilMs) => {
        const sentMs = await this.clocks.whenKnown(member, begunMs);
        const leftMs = untilMs - clock.monotonicMs();
        if (sentMs === undefined || leftMs <= 0) return 'refused';
        // What the client does not find when it has been told that nobody knows must never happen.
        const answer = await this.#ask(member, request(sentMs), leftMs + GRACE_MS, true);
        if (answer.kind === 'lost' && answer.wasSent) return this.#unknown(place);
        if (answer.kind !== 'wrote') return 'refused';
        const { outcome } = answer;
        if (outcome.kind !== 'ok') return outcome;
        return { ...outcome, receipt: { ...outcome.receipt, settled: Promise.resolve() } };
      },
      isNothing: ({ kind }) => kind === 'not-applied',
    });
  }

  /**
   * Rejects if the request itself is wrong, or if the member is overloaded: another one would have
   * to take the lead from it, and the outcome of all that it has under way would be unknown.
   */
  async #ask(
    member: MemberIndex,
    request: Request,
    budgetMs: number,
    isPatient = false,
  ): Promise<Answer> {
    const answer = await answerOf(this.#context.peers, member, request, budgetMs, isPatient);
    if (answer.kind !== 'refused') return answer;
    this.clocks.forget(member);
    if (isRequestError(answer.code) || answer.code === 'OVERLOADED') throw errorOf(answer);
    return answer;
  }

  async #atLeader<Outcome>(
    place: Place,
    deadlineMs: number,
    none: () => Outcome & Progress,
    errand: Errand<Outcome>,
  ): Promise<Outcome> {
    const { clock, view } = this.#context;
    for (;;) {
      let last: Outcome | undefined;
      for (const member of this.#candidates(place)) {
        // The outcome would only be unknown.
        if (clock.monotonicMs() >= deadlineMs) break;
        const isHere = member === view.self;
        const outcome = isHere
          ? await errand.here(deadlineMs)
          : await errand.at(member, deadlineMs);
        if (outcome === 'refused') continue;
        if (!errand.isNothing(outcome as Outcome)) return outcome as Outcome;
        last = outcome as Outcome;
      }
      const { got, needed } = none();
      const mayWait = got >= needed && clock.monotonicMs() + PAUSE_MS < deadlineMs;
      if (!mayWait) return last ?? none();
      await new Promise<void>((resolve) => void clock.after(PAUSE_MS, resolve));
    }
  }

  /** In the order in which all nodes ask them. */
  #candidates({ keyspace, slot }: Place): readonly MemberIndex[] {
    const { view } = this.#context;
    return leadersOf(view, keyspace, slot).filter((member) => {
      return member === view.self ? this.#mayLead({ keyspace, slot }) : view.isAlive(member);
    });
  }

  #mayLead({ keyspace, slot }: Place): boolean {
    const { rebuild, view } = this.#context;
    const isPrimary = view.primaries(keyspace, slot).includes(view.self);
    return isPrimary && !rebuild.isRebuilding({ keyspace: keyspace.number, slot });
  }

  #deadlineMs(): number {
    return this.#context.clock.monotonicMs() + this.#context.requestMs;
  }
}

function refuseLevel({ keyspace }: Place, letter: 'R' | 'W', level: unknown): void {
  if (level === undefined) return;
  const why = `keyspace "${keyspace.name}" is linearizable, and its requests take no ${letter}`;
  throw new KvorumError('BAD_OPTION', why, `Leave ${letter} out, or ask another keyspace.`);
}
