// Routes requests in linearizable keyspaces to the leader of their slot (see leadersOf). If the
// leader rejects a request, the next primary may take over; terms fence two concurrent leaders. A
// write that may have been delivered is never sent twice.

import { formatErrorWithFix, KvorumError } from '../../base/errors.ts';
import { sleep } from '../../host/host.ts';
import type { MemberIndex } from '../../protocol/addressing.ts';
import { callPeer, type PeerResponse } from '../../protocol/cluster-view.ts';
import type { Request } from '../../protocol/messages.ts';
import type { Progress } from '../../protocol/quorum-requirement.ts';
import type {
  GetOutcome,
  GetRequest,
  NoResponse,
  NotApplied,
  TransactionRequest,
  WriteOutcome,
  WriteRequest,
} from '../../protocol/request.ts';
import { extraMs } from '../load/admission.ts';
import { errorOf, isRequestError } from '../quorum/forwarder.ts';
import { LeaderClocks } from '../quorum/leader-clocks.ts';
import type { ReplicationContext } from '../replica/context.ts';
import { leadersOf } from './leadership.ts';
import type { Leaderships } from './leaderships.ts';
import { LinearKeys, type LinearSlot } from './linear-keys.ts';

/** Timeout in milliseconds after which an unanswered read is sent to the next primary. */
const READ_TIMEOUT_MS = 1_000;
/** Milliseconds added to the leader's time limit to allow for delivery of its response. */
const GRACE_MS = 200;
/**
 * Retry delay while all primaries reject a request, because one of them is about to become ready.
 */
const RETRY_DELAY_MS = 50;

/** The operations that execute a request locally or on another node. */
interface RoutedRequest<Outcome> {
  here(deadlineMs: number): Promise<Outcome>;
  /**
   * Forwards the request to a member. Resolves with `refused` if the member rejected it without any
   * effect.
   */
  at(member: MemberIndex, deadlineMs: number): Promise<Outcome | 'refused'>;
  /**
   * Whether the outcome shows that the request had no effect, so that another node can be tried.
   */
  hadNoEffect(outcome: Outcome): boolean;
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

  /** The leaderships held by this node. */
  get leaderships(): Leaderships {
    return this.#keys.leaderships;
  }

  /**
   * Routes a read to the slot leader. Rejects with BAD_OPTION if the request names a consistency
   * level, and with OVERLOADED.
   */
  async get(request: GetRequest, linearSlot: LinearSlot): Promise<GetOutcome> {
    rejectConsistencyLevel(linearSlot, 'R', request.r);
    const { keyspace, key } = request;
    const none = (): NoResponse => ({ kind: 'no-answer', ...this.#keys.reachable(linearSlot) });
    return await this.#runAtLeader(linearSlot, this.#deadlineMs(), none, {
      here: (untilMs) => {
        const reading = this.#keys.get(linearSlot, key, untilMs).catch((error: unknown) => {
          if (!(error instanceof KvorumError) || isRequestError(error.code)) throw error;
          if (error.code === 'OVERLOADED') throw error;
          // Executing the read may require rewriting the key, which fails if the local disk is
          // full.
          return none();
        });
        return this.#withDeadline(reading, untilMs, none);
      },
      at: async (member, deadlineMs) => {
        const leftMs = Math.min(READ_TIMEOUT_MS, deadlineMs - this.#context.clock.monotonicMs());
        const response = await this.#sendRequest(
          member,
          { kind: 'coordinate-get', keyspace, key },
          leftMs,
        );
        return response.kind === 'got' ? response.outcome : 'refused';
      },
      hadNoEffect: ({ kind }) => kind === 'no-answer',
    });
  }

  /**
   * Routes a write to the slot leader. Rejects with BAD_OPTION like get(), and with the errors of
   * LinearKeys.write.
   */
  async write(request: WriteRequest, linearSlot: LinearSlot): Promise<WriteOutcome> {
    rejectConsistencyLevel(linearSlot, 'W', request.w);
    return await this.#writeAtLeader(linearSlot, extraMs(request), {
      here: (untilMs) => this.#keys.write(linearSlot, request, untilMs),
      request: (sentMs) => ({ kind: 'coordinate-write', sentMs, ...request }),
    });
  }

  /** Routes a transaction to the slot leader. Rejects with the errors of LinearKeys.transact. */
  async transact(request: TransactionRequest, linearSlot: LinearSlot): Promise<WriteOutcome> {
    return await this.#writeAtLeader(linearSlot, 0, {
      here: (untilMs) => this.#keys.transact(linearSlot, request.items, untilMs),
      request: (sentMs) => ({ kind: 'coordinate-together', sentMs, ...request }),
    });
  }

  /**
   * The next three methods execute requests forwarded by another node, and return undefined if this
   * node may not lead the slot. A write arrives `lateMs` after its client began to wait. It must
   * not start once the client has been told that the outcome is unknown, because from then on reads
   * decide the outcome.
   */
  getForwarded({ key }: GetRequest, linearSlot: LinearSlot): Promise<GetOutcome> | undefined {
    return this.#mayLead(linearSlot)
      ? this.#keys.get(linearSlot, key, this.#deadlineMs())
      : undefined;
  }

  writeForwarded(
    request: WriteRequest,
    linearSlot: LinearSlot,
    lateMs: number,
  ): Promise<WriteOutcome> | undefined {
    if (!this.#mayLead(linearSlot)) return undefined;
    const deadlineMs = this.#deadlineMs() - lateMs + extraMs(request);
    return this.#writeLocally(linearSlot, () => this.#keys.write(linearSlot, request, deadlineMs));
  }

  transactForwarded(
    { items }: TransactionRequest,
    linearSlot: LinearSlot,
    lateMs: number,
  ): Promise<WriteOutcome> | undefined {
    if (!this.#mayLead(linearSlot)) return undefined;
    const deadlineMs = this.#deadlineMs() - lateMs;
    return this.#writeLocally(linearSlot, () => this.#keys.transact(linearSlot, items, deadlineMs));
  }

  /** Executes a write locally. Rejects only if the request itself is invalid. */
  async #writeLocally(
    linearSlot: LinearSlot,
    write: () => Promise<WriteOutcome>,
  ): Promise<WriteOutcome> {
    try {
      return await write();
    } catch (error) {
      // After a local failure such as a full disk, another node may take over as leader.
      if (!(error instanceof KvorumError) || isRequestError(error.code)) throw error;
      return {
        ...this.#notApplied(linearSlot),
        why: { code: error.code, message: formatErrorWithFix(error) },
      };
    }
  }

  #notApplied(linearSlot: LinearSlot): NotApplied {
    return { kind: 'not-applied', ...this.#keys.writable(linearSlot) };
  }

  #unknownOutcome(linearSlot: LinearSlot): WriteOutcome {
    return { kind: 'indeterminate', ...this.#keys.writable(linearSlot) };
  }

  /**
   * Resolves with the outcome, or with the result of `late` shortly after the deadline, because a
   * disk may hang.
   */
  #withDeadline<Outcome>(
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

  /**
   * Sends a write to the leader. `request` receives the start time of the write according to the
   * leader's clock.
   */
  #writeAtLeader(
    linearSlot: LinearSlot,
    moreMs: number,
    {
      here,
      request,
    }: Pick<RoutedRequest<WriteOutcome>, 'here'> & {
      readonly request: (sentMs: number) => Request;
    },
  ): Promise<WriteOutcome> {
    const { clock } = this.#context;
    const begunMs = clock.monotonicMs();
    const deadlineMs = this.#deadlineMs() + moreMs;
    return this.#runAtLeader<WriteOutcome>(
      linearSlot,
      deadlineMs,
      () => this.#notApplied(linearSlot),
      {
        here: (untilMs) => {
          const writing = this.#writeLocally(linearSlot, () => here(untilMs));
          return this.#withDeadline(writing, untilMs, () => this.#unknownOutcome(linearSlot));
        },
        at: async (member, untilMs) => {
          const sentMs = await this.clocks.whenKnown(member, begunMs);
          const leftMs = untilMs - clock.monotonicMs();
          if (sentMs === undefined || leftMs <= 0) return 'refused';
          // Once the client has been told that the outcome is unknown, a write that its reads do
          // not see must never take effect.
          const response = await this.#sendRequest(
            member,
            request(sentMs),
            leftMs + GRACE_MS,
            true,
          );
          if (response.kind === 'lost' && response.wasSent) return this.#unknownOutcome(linearSlot);
          if (response.kind !== 'wrote') return 'refused';
          const { outcome } = response;
          if (outcome.kind !== 'ok') return outcome;
          return { ...outcome, receipt: { ...outcome.receipt, settled: Promise.resolve() } };
        },
        hadNoEffect: ({ kind }) => kind === 'not-applied',
      },
    );
  }

  /**
   * Sends a request to a member. Rejects if the request is invalid or the member is overloaded.
   * Overload is not retried elsewhere, because another node would have to take over the leadership,
   * which would make the outcome of all the member's in-flight writes unknown.
   */
  async #sendRequest(
    member: MemberIndex,
    request: Request,
    budgetMs: number,
    waitsForDeadline = false,
  ): Promise<PeerResponse> {
    const response = await callPeer(
      this.#context.peers,
      member,
      request,
      budgetMs,
      waitsForDeadline,
    );
    if (response.kind !== 'refused') return response;
    this.clocks.forget(member);
    if (isRequestError(response.code) || response.code === 'OVERLOADED') throw errorOf(response);
    return response;
  }

  async #runAtLeader<Outcome>(
    linearSlot: LinearSlot,
    deadlineMs: number,
    none: () => Outcome & Progress,
    routed: RoutedRequest<Outcome>,
  ): Promise<Outcome> {
    const { clock, view } = this.#context;
    for (;;) {
      let last: Outcome | undefined;
      for (const member of this.#candidates(linearSlot)) {
        // An attempt after the deadline could only end with an unknown outcome.
        if (clock.monotonicMs() >= deadlineMs) break;
        const isHere = member === view.self;
        const outcome = isHere
          ? await routed.here(deadlineMs)
          : await routed.at(member, deadlineMs);
        if (outcome === 'refused') continue;
        if (!routed.hadNoEffect(outcome as Outcome)) return outcome as Outcome;
        last = outcome as Outcome;
      }
      const { got, needed } = none();
      const mayWait = got >= needed && clock.monotonicMs() + RETRY_DELAY_MS < deadlineMs;
      if (!mayWait) return last ?? none();
      await sleep(clock, RETRY_DELAY_MS);
    }
  }

  /** Returns the possible leaders of the slot, in the order in which all nodes try them. */
  #candidates({ keyspace, slot }: LinearSlot): readonly MemberIndex[] {
    const { view } = this.#context;
    return leadersOf(view, keyspace, slot).filter((member) => {
      return member === view.self ? this.#mayLead({ keyspace, slot }) : view.isAlive(member);
    });
  }

  #mayLead({ keyspace, slot }: LinearSlot): boolean {
    const { rebuild, view } = this.#context;
    const isPrimary = view.primaries(keyspace, slot).includes(view.self);
    return isPrimary && !rebuild.isRebuilding({ keyspace: keyspace.number, slot });
  }

  #deadlineMs(): number {
    return this.#context.clock.monotonicMs() + this.#context.requestMs;
  }
}

function rejectConsistencyLevel({ keyspace }: LinearSlot, letter: 'R' | 'W', level: unknown): void {
  if (level === undefined) return;
  const why =
    `keyspace "${keyspace.name}" is linearizable and does not accept the ` + `${letter} option`;
  throw new KvorumError(
    'BAD_OPTION',
    why,
    `Omit ${letter}, or use a keyspace that is not linearizable.`,
  );
}
