// Runs MGET, EXISTS and the reads of collections atomically without a leader. A _look_ reads all
// keys at one instant. A key is proven to have had its value at that instant in one of two ways:
//
// - Its local copy was read at that instant, and the other replicas have confirmed the version. No
//   committed transaction is missing from such a copy, because its keys are marked on a majority
//   until it is applied (replication/replica/key-marks.ts).
// - The previous look, which ended before that instant, has found the same version. This is the
//   double collect of Afek et al.: "Atomic Snapshots of Shared Memory" (JACM 1993).
//
// A command without a proof after two looks goes to the leader. A collection can need further looks
// to load its pages (collection-reads.ts). Consecutive reads of a connection form a round, whose
// looks share an instant, so they keep their order without waiting for each other. Each keeps its
// place in the client queue meanwhile, which holds back later commands.
//
// A round takes its permits later than its commands were admitted, so it passes admission control
// again, as a whole. Overload never sends a command to the leader, where it would cost more.

import { hasCode, type KvorumError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { KeyAccess, newestOf } from '../../../commands/access/key-access.ts';
import { readFailedReply, replyOfRefusal } from '../../../commands/replies/error-replies.ts';
import { isError, type Reply } from '../../../commands/replies/reply.ts';
import { listedValueReply, valueReply } from '../../../commands/strings/strings.ts';
import { NO_RANGES } from '../../../datatypes/strings/excerpt.ts';
import {
  BatchedRequests,
  descends,
  type GetOutcome,
  type KeyList,
  type KeyOutcome,
  type VersionVector,
} from '../../../node/store.ts';
import { type ClientCall, SENT } from '../state/client-call.ts';
import type { ClientCommand } from './client-command.ts';
import { CollectionRead, CollectionReads } from './collection-reads.ts';

/** The reads of a round start at once, so their number must be small for admission control. */
const ROUND_KEYS_MAX = 1_024;
/** A command with larger values goes to the leader, which limits the memory of a pipeline. */
const VALUE_BYTES_MAX = 1024 * 1024;
const LOOKS_MAX = 2;
/** The pause before a read that was rejected because of overload is repeated. */
const RETRY_MS = 10;

/** How a command turns the outcome of each key into an item, and the items into its reply. */
interface ReplyRule {
  readonly ranges?: KeyList['ranges'];
  itemOf(outcome: GetOutcome): Reply;
  combine(items: readonly Reply[]): Reply;
}

const COUNT: ReplyRule = {
  ranges: NO_RANGES,
  itemOf: (outcome) =>
    outcome.kind === 'no-answer' ? readFailedReply(outcome) : Number(outcome.kind === 'found'),
  combine: (items) => items.filter((item) => item === 1).length,
};
const RULES = new Map<string, ReplyRule>([
  ['get', { itemOf: valueReply, combine: (items) => items[0] as Reply }],
  ['mget', { itemOf: listedValueReply, combine: (items) => items }],
  ['exists', COUNT],
  ['touch', COUNT],
]);

type Read = StringRead | CollectionRead;
type RunOnLeader = (call: ClientCall, command: ClientCommand) => MaybePromise<Reply>;

/** By client queue, the last round, while it has not begun. */
const openRounds = new WeakMap<object, Round | undefined>();
const RESOLVED = Promise.resolve();

export function isInstantRead(name: string, args: readonly Buffer[]): boolean {
  return RULES.has(name) && args.length - 1 <= ROUND_KEYS_MAX;
}

/** Passes the reply to `command` later. The command must have a place in its client queue. */
export function readAtOneInstant(
  call: ClientCall,
  command: ClientCommand,
  runOnLeader: RunOnLeader,
): Reply {
  let round = openRounds.get(command.queue);
  if (round === undefined || !round.hasRoomFor(command)) {
    round = new Round(command, runOnLeader);
    openRounds.set(command.queue, round);
  }
  round.add(call, command);
  return SENT;
}

class Round {
  readonly #runOnLeader: RunOnLeader;
  readonly #reads: Read[] = [];
  #keyCount = 0;
  #hasStrings = false;
  #hasCollections = false;
  /** Set when a round with collections begins. */
  #collections: CollectionReads | undefined;
  /** The number of open parts of the current look. */
  #lookingCount = 0;

  constructor(first: ClientCommand, runOnLeader: RunOnLeader) {
    this.#runOnLeader = runOnLeader;
    // Even without earlier commands, this lets the commands that have arrived together join.
    void (first.whenFirst() ?? RESOLVED).then(() => this.#takeTurn());
  }

  hasRoomFor(command: ClientCommand): boolean {
    const isNext = this.#reads.at(-1)?.command.number === command.number - 1;
    return isNext && this.#keyCount + countKeys(command) <= ROUND_KEYS_MAX;
  }

  add(call: ClientCall, command: ClientCommand): void {
    if (command.readId === undefined) {
      this.#reads.push(new StringRead(call, command, this));
      this.#hasStrings = true;
    } else {
      this.#reads.push(new CollectionRead(call, command));
      this.#hasCollections = true;
    }
    this.#keyCount += countKeys(command);
  }

  /** Its caller is in the middle of a batch, where no request may start. */
  noteLooked(): void {
    if (--this.#lookingCount === 0) void RESOLVED.then(() => this.#answer());
  }

  #takeTurn(): void {
    const { call, command } = this.#reads[0] as Read;
    // Deleting the entry would make the map shrink and grow again for each round.
    if (openRounds.get(command.queue) === this) openRounds.set(command.queue, undefined);
    const needsLeader = this.#delaysLeader() || this.#followsUndecidedWrite(call);
    if (needsLeader) for (const read of this.#reads) this.#sendToLeader(read);
    else if (call.store.gate.isFull('read')) this.#awaitAdmission(call);
    else this.#begin();
  }

  /** Whether the next command goes to the leader, where the reads could share its round trips. */
  #delaysLeader(): boolean {
    const next = this.#reads.at(-1)?.command.next as ClientCommand | undefined;
    return this.#hasCollections && next !== undefined && !next.isInstantRead;
  }

  /** The outcomes of the earlier writes are known only when the round has its turn. */
  #followsUndecidedWrite({ session }: ClientCall): boolean {
    return this.#hasCollections && session.hasUndecidedWrite;
  }

  #awaitAdmission({ server, store }: ClientCall): void {
    const endMs = server.clock.monotonicMs() + server.limits.silentWaitMsMax;
    server.admissionQueue.join({
      admissionClass: 'read',
      isOverdue: (nowMs) => nowMs >= endMs,
      resume: () => {
        const refusal = store.gate.refusal('read');
        if (refusal === undefined) this.#begin();
        else for (const { command } of this.#reads) command.onReply(replyOfRefusal(refusal));
      },
    });
  }

  /** Takes the permits of the first look at once, before the next waiter is admitted. */
  #begin(): void {
    const { call } = this.#reads[0] as Read;
    if (this.#hasCollections) this.#collections = new CollectionReads(call);
    this.#proceed();
  }

  #proceed(): void {
    if (this.#reads[0]?.mayLook && !this.#collections?.view.needsLeader) this.#look();
    else for (const read of this.#reads) this.#sendToLeader(read);
  }

  /** Answers the reads at the front that the last look has proven. */
  #answer(): void {
    const reads = this.#reads;
    // A single quorum read is atomic by itself.
    const needsProof = this.#keyCount > 1;
    while (reads[0]?.mayAnswer(needsProof)) reads.shift()?.answer();
    this.#proceed();
  }

  #sendToLeader({ call, command }: Read): void {
    let reply: MaybePromise<Reply>;
    try {
      reply = this.#runOnLeader(call, command);
    } catch (thrown) {
      reply = Promise.reject(thrown);
    }
    if (reply !== SENT) command.onReply(reply);
  }

  #look(): void {
    const collections = this.#collections;
    this.#lookingCount = 1;
    collections?.beginLook();
    // An iterator would allocate a result for each read.
    for (let at = 0; at < this.#reads.length; at++) {
      const read = this.#reads[at];
      if (read instanceof CollectionRead) read.look(collections as CollectionReads);
    }
    if (this.#hasStrings) this.#lookAtStrings(collections);
    if (collections === undefined) this.noteLooked();
    else collections.view.finishLook(this.#hasStrings, () => this.noteLooked());
  }

  #lookAtStrings(collections: CollectionReads | undefined): void {
    for (const read of this.#reads) {
      if (read instanceof CollectionRead) continue;
      if (collections?.view.needsLeader) read.giveUp();
      this.#lookingCount += 1;
      read.look();
    }
  }
}

function countKeys({ args, readId }: ClientCommand): number {
  return readId === undefined ? args.length - 1 : 1;
}

class StringRead implements KeyList {
  readonly call: ClientCall;
  readonly command: ClientCommand;
  readonly count: number;
  readonly needsVersions: boolean;
  readonly isAdmitted = true;
  readonly #round: Round;
  readonly #rule: ReplyRule;
  readonly #items: Reply[];
  readonly #outcomes: GetOutcome[];
  /** The versions of the keys that the last look has not read at its instant. */
  #versions: (VersionVector | undefined)[] | undefined;
  #isConsistent = false;
  /** Whether a key has no answer, so that the command fails whatever the other keys have. */
  #isUnanswered = false;
  #needsLeader = false;
  #requests: BatchedRequests | undefined;
  /** The monotonic time at which retries end, unless a key is read before, and the error then. */
  #retryEndMs: number | undefined;
  #refusal: Reply | undefined;
  #lookCount = 0;
  #openCount = 0;
  #valueBytes = 0;

  constructor(call: ClientCall, command: ClientCommand, round: Round) {
    this.call = call;
    this.command = command;
    this.count = call.args.length - 1;
    this.needsVersions = call.isTracked;
    this.#round = round;
    this.#rule = RULES.get(call.command.name) as ReplyRule;
    this.#items = new Array(this.count);
    this.#outcomes = new Array(this.count);
  }

  get mayLook(): boolean {
    return this.#lookCount < LOOKS_MAX && this.#mayAvoidLeader;
  }

  /** While slots migrate, quorum reads can see a part of a transaction across groups. */
  get #mayAvoidLeader(): boolean {
    const { keyspace, store } = this.call;
    return !this.#needsLeader && !store.partitioning.migratesAcrossGroups(keyspace);
  }

  mayAnswer(needsProof: boolean): boolean {
    return this.#mayAvoidLeader && (this.#isConsistent || this.#isUnanswered || !needsProof);
  }

  giveUp(): void {
    this.#needsLeader = true;
  }

  get ranges(): KeyList['ranges'] {
    return this.#rule.ranges;
  }

  look(): void {
    const { call } = this;
    const requests = new BatchedRequests(call.store, call.keyspace, this);
    this.#requests = requests;
    this.#lookCount += 1;
    this.#isConsistent = true;
    this.#valueBytes = 0;
    // The loop counts as a request, because an outcome may arrive at once.
    this.#openCount = 1;
    for (let index = 0; index < this.count && this.isWanted(); index++) {
      if (call.isTracked) call.effects.beforeRead(call, this.keyAt(index));
      this.#openCount += 1;
      requests.read(index);
      if (requests.isFull) this.#needsLeader = true;
    }
    this.#endRequest();
  }

  keyAt(index: number): Buffer {
    return this.call.args[index + 1] as Buffer;
  }

  isWanted(): boolean {
    return !this.#needsLeader && !this.#isUnanswered;
  }

  onOutcome(index: number, outcome: KeyOutcome | undefined, isConfirmed: boolean): void {
    if (outcome?.kind === 'failed') this.#handleFailure(index, outcome.error);
    else if (outcome !== undefined && this.isWanted()) {
      this.#record(index, outcome as GetOutcome, isConfirmed);
    }
    this.#endRequest();
  }

  #handleFailure(index: number, error: unknown): void {
    if (!hasCode(error, 'OVERLOADED')) {
      this.#needsLeader = true;
      return;
    }
    const { clock, limits } = this.call.server;
    this.#retryEndMs ??= clock.monotonicMs() + limits.silentWaitMsMax;
    if (clock.monotonicMs() < this.#retryEndMs) {
      this.#openCount += 1;
      // The instant has passed, so only the version of the key can give the proof.
      clock.after(RETRY_MS, () => this.#requests?.readUnbatched(index));
    } else {
      this.#isUnanswered = true;
      this.#refusal = replyOfRefusal(error as KvorumError);
    }
  }

  #record(index: number, outcome: GetOutcome, isConfirmed: boolean): void {
    this.#retryEndMs = undefined;
    if (outcome.kind === 'no-answer') this.#isUnanswered = true;
    else if (!isConfirmed) {
      const earlier = this.#versions?.[index];
      const isSame = earlier !== undefined && areEqual(earlier, outcome.context);
      // An expiry changes the outcome, but not the version.
      if (!isSame || this.#outcomes[index]?.kind !== outcome.kind) this.#isConsistent = false;
      (this.#versions ??= [])[index] = outcome.context;
    }
    this.#outcomes[index] = outcome;
    this.#items[index] = this.#rule.itemOf(outcome);
    this.#valueBytes += newestOf(outcome)?.value.length ?? 0;
    if (this.#valueBytes > VALUE_BYTES_MAX && this.count > 1) this.#needsLeader = true;
  }

  #endRequest(): void {
    if (--this.#openCount === 0) this.#round.noteLooked();
  }

  /** Reports the effects of the last look, and passes on its reply. */
  answer(): void {
    const access = new KeyAccess(this.call);
    let failure = this.#refusal;
    for (let index = 0; index < this.count; index++) {
      const outcome = this.#outcomes[index];
      if (outcome === undefined) continue;
      access.recordRead(this.keyAt(index), outcome);
      if (isError(this.#items[index] as Reply)) failure ??= this.#items[index];
    }
    this.command.onReply(failure ?? this.#rule.combine(this.#items));
  }
}

function areEqual(one: VersionVector, other: VersionVector): boolean {
  return descends(one, other) && descends(other, one);
}
