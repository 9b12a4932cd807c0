// Runs MGET, EXISTS and the reads of collections atomically without a leader. A _look_ reads all
// keys at one instant, and then proves that their values were current (string-read.ts,
// collection-reads.ts). A command without a proof after a few looks goes to the leader, and for a
// while so do the later reads of the keys that were at fault.
//
// Consecutive reads of a connection form a _read sequence_, whose looks share an instant, so they
// keep their order without waiting for each other. Each keeps its place in the client queue
// meanwhile, which holds back later commands. A read of large values continues alone, when its
// client has taken the earlier replies and the node has room.
//
// A sequence takes its permits later than its commands were admitted, so it passes admission
// control again, as a whole. Overload never sends a command to the leader, where it would cost
// more.

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { CommandSpec } from '../commands/command-spec.ts';
import { replyOfRefusal } from '../commands/replies/error-replies.ts';
import type { Reply } from '../commands/replies/reply.ts';
import { type ClientCall, SENT } from '../server-state/client-call.ts';
import { type ClientCommand, SILENCE } from './client-command.ts';
import { CollectionRead, CollectionReads } from './collection-reads.ts';
import { StringRead } from './string-read.ts';

/** The reads of a sequence start at once, so their number must be small for admission control. */
const SEQUENCE_KEYS_MAX = 1_024;

type Read = StringRead | CollectionRead;
type RunOnLeader = (call: ClientCall, command: ClientCommand) => MaybePromise<Reply>;

/** By client queue, the last sequence, while it has not begun. */
const openSequences = new WeakMap<object, ReadSequence | undefined>();
const RESOLVED = Promise.resolve();

export function isInstantRead({ traits }: CommandSpec, args: readonly Buffer[]): boolean {
  return traits.instantRead !== undefined && args.length - 1 <= SEQUENCE_KEYS_MAX;
}

/** Passes the reply to `command` later. The command must have a place in its client queue. */
export function readAtOneInstant(
  call: ClientCall,
  command: ClientCommand,
  runOnLeader: RunOnLeader,
): Reply {
  let sequence = openSequences.get(command.queue);
  if (sequence === undefined || !sequence.hasRoomFor(command)) {
    sequence = new ReadSequence(command, runOnLeader);
    openSequences.set(command.queue, sequence);
  }
  sequence.add(call, command);
  return SENT;
}

class ReadSequence {
  readonly #runOnLeader: RunOnLeader;
  readonly #reads: Read[] = [];
  #keyCount = 0;
  #hasStrings = false;
  #hasCollections = false;
  /** Set when a sequence with collections begins. */
  #collections: CollectionReads | undefined;
  /** The number of open parts of the current look. */
  #lookingCount = 0;
  #startMs = 0;
  /** Set while a large read has room. */
  #releaseRoom: (() => void) | undefined;

  constructor(first: ClientCommand, runOnLeader: RunOnLeader) {
    this.#runOnLeader = runOnLeader;
    // Even without earlier commands, this lets the commands that have arrived together join.
    void (first.whenFirst() ?? RESOLVED).then(() => this.#takeTurn());
  }

  get needsProof(): boolean {
    return this.#keyCount > 1;
  }

  hasRoomFor(command: ClientCommand): boolean {
    const isNext = this.#reads.at(-1)?.command.number === command.number - 1;
    return isNext && this.#keyCount + countKeys(command) <= SEQUENCE_KEYS_MAX;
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
    // Deleting the entry would make the map shrink and grow again for each sequence.
    if (openSequences.get(command.queue) === this) openSequences.set(command.queue, undefined);
    const needsLeader =
      this.#delaysLeader() || this.#followsUndecidedWrite(call) || this.#hasBusyKey();
    if (needsLeader) for (const read of this.#reads) this.#sendToLeader(read);
    else if (call.store.gate.isFull('read')) this.#awaitAdmission(call);
    else this.#begin();
  }

  /** Whether the next command goes to the leader, where the reads could share its round trips. */
  #delaysLeader(): boolean {
    const next = this.#reads.at(-1)?.command.next as ClientCommand | undefined;
    return this.#hasCollections && next !== undefined && !next.isInstantRead;
  }

  /** The outcomes of the earlier writes are known only when the sequence has its turn. */
  #followsUndecidedWrite({ session }: ClientCall): boolean {
    return this.#hasCollections && session.hasUndecidedWrite;
  }

  #hasBusyKey(): boolean {
    return this.#hasStrings && this.needsProof && this.#reads.some(hasBusyKey);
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
    if (this.#hasStrings) this.#startMs = call.server.clock.monotonicMs();
    if (this.#hasCollections) this.#collections = new CollectionReads(call);
    this.#proceed();
  }

  #proceed(): void {
    const first = this.#reads[0];
    if (!first?.mayLook || this.#collections?.view.needsLeader) this.#end();
    else if (first instanceof StringRead && first.needsRoom) void this.#continueAlone(first);
    else this.#look();
  }

  /** Leaves the remaining reads to the leader. */
  #end(): void {
    this.#releaseRoom?.();
    for (const read of this.#reads) {
      if (read instanceof StringRead) read.reportBusyKeys(this.#startMs);
      this.#sendToLeader(read);
    }
  }

  async #continueAlone(read: StringRead): Promise<void> {
    const { session, store } = read.call;
    const { replicaReads } = store;
    this.#releaseRoom?.();
    this.#collections = undefined;
    this.#regroup(this.#reads.splice(1));
    const turn = read.command.whenFirst();
    if (turn !== undefined) read.dropValues();
    await turn;
    if (replicaReads?.isRoomFull) read.dropValues();
    this.#releaseRoom = await replicaReads?.reserveRoom(read.expectedBytes);
    if (session.isClosed) this.#reads.pop()?.command.onReply(SILENCE);
    else read.takeRoom();
    this.#proceed();
  }

  /** Has reads begin again in new sequences, each of which ends with a large read. */
  #regroup(reads: readonly Read[]): void {
    let sequence: ReadSequence | undefined;
    for (const read of reads) {
      sequence ??= new ReadSequence(read.command, this.#runOnLeader);
      sequence.add(read.call, read.command);
      if (read instanceof StringRead && read.needsRoom) sequence = undefined;
    }
  }

  /** Answers the reads at the front that the last look has proven. */
  #answer(): void {
    const reads = this.#reads;
    while (reads[0]?.mayAnswer()) reads.shift()?.answer();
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
      if (read instanceof CollectionRead || read.needsRoom) continue;
      if (collections?.view.needsLeader) read.giveUp();
      this.#lookingCount += 1;
      read.look();
    }
  }
}

function hasBusyKey(read: Read): boolean {
  return read instanceof StringRead && read.hasBusyKey();
}

function countKeys({ args, readId }: ClientCommand): number {
  return readId === undefined ? args.length - 1 : 1;
}
