// The reads of collections in a read sequence (instant-reads.ts). Each look runs their ordinary
// handlers on a view of unconfirmed copies (protocol/replica-reads.ts). As on the leader, a handler
// only records its effects, which are performed once, together with the reply.

import type { ReplicaReads, ReplicaView } from '../../dynamo/protocol/replica-reads.ts';
import { SMALL_PART_BYTES_MAX } from '../../dynamo/protocol/request.ts';
import { keyHash, keysOf, onlyKeyOf } from '../commands/command-keys.ts';
import { bytesOf, isError, type Reply } from '../commands/replies/reply.ts';
import { RespWriter } from '../commands/replies/resp-writer.ts';
import { Journal, type JournalOptions, NO_EFFECTS } from '../commands/transactions/journal.ts';
import { ReadOnlyRun } from '../commands/transactions/read-only-run.ts';
import type { ClientCall, ServerCommand } from '../server-state/client-call.ts';
import type { ClientCommand } from './client-command.ts';
import { replayRead } from './replay-journal.ts';
import { isShareable, nameOfRead } from './shared-reads.ts';

/** A command with more words is no short read. */
const WORDS_MAX = 1_024;
/** Keeps a seed among the small integers of the JavaScript engine, which need no allocation. */
const SEED_SHIFT = 2;
/** A shorter reply is cheap to build again. */
const KEPT_REPLY_BYTES_MIN = 1_024;

/**
 * Returns a hash of the name and the key of a command that only reads one collection, and undefined
 * for any other command.
 */
export function findReadId(command: ServerCommand, args: readonly Buffer[]): number | undefined {
  const { flags, keys, traits } = command;
  if (traits.path !== 'leader' || !flags.includes('readonly')) return undefined;
  if (args.length > WORDS_MAX) return undefined;
  if (keys.find !== undefined || traits.mayBlock?.(args)) return undefined;
  const key = findOnlyKey(command, args);
  if (key === undefined || key.length > SMALL_PART_BYTES_MAX) return undefined;
  return keyHash(key) ^ keyHash(args[0] as Buffer);
}

function findOnlyKey(command: ServerCommand, args: readonly Buffer[]): Buffer | undefined {
  const key = onlyKeyOf(command, args);
  if (key !== undefined) return key;
  const keys = keysOf(command, args);
  return keys.length === 1 ? keys[0] : undefined;
}

/** HTTP needs the elements of a reply as values. */
function mayKeepReply(call: ClientCall): boolean {
  return call.command.traits.hasCacheableReply && !call.session.isHttp && isShareable(call);
}

/** What the reads of collections in one sequence share. */
export class CollectionReads {
  readonly view: ReplicaView;
  readonly run: ReadOnlyRun;
  /** The number of reads in the current look. */
  count = 0;
  readonly #journalOptions: JournalOptions;

  constructor(first: ClientCall) {
    this.view = (first.store.replicaReads as ReplicaReads).openView(first.keyspace);
    this.run = new ReadOnlyRun(first, this.view);
    const { events } = first.server;
    this.#journalOptions = events.isOn
      ? { ...NO_EFFECTS, eventClasses: events.classes }
      : NO_EFFECTS;
    this.run.journal = new Journal(this.#journalOptions);
  }

  beginLook(): void {
    this.count = 0;
    this.view.beginLook();
  }

  /** Runs a listing of a hot collection, unless an equal listing has left its reply. */
  list(call: ClientCall, key: Buffer): Reply | undefined {
    const { keys, provenParts } = this.view;
    const name = nameOfRead(call);
    const kept = provenParts.find(name);
    if (kept !== undefined) {
      this.run.journal.afterRead(call, key, keys.peek(key));
      this.run.journal.keyspaceHits += 1;
      return { kind: 'encoded', resp2: [kept], resp3: [] };
    }
    const reply = this.run.run(call);
    if (reply === undefined || isError(reply) || !provenParts.hasRoomForReply) return reply;
    if (bytesOf(reply) < KEPT_REPLY_BYTES_MIN) return reply;
    const encoded = RespWriter.encode(reply, call.session.protocol);
    provenParts.offer(name, encoded);
    return { kind: 'encoded', resp2: [encoded], resp3: [] };
  }

  /** Takes the effects of the last run. Returns undefined for a single hit, as most runs have. */
  takeJournal(): Journal | undefined {
    const { journal } = this.run;
    if (journal.keyspaceHits === 1 && journal.keyspaceMisses + journal.entries.length === 0) {
      journal.keyspaceHits = 0;
      return undefined;
    }
    this.run.journal = new Journal(this.#journalOptions);
    return journal;
  }
}

export class CollectionRead {
  readonly command: ClientCommand;
  /** Each look uses the same seed, so that it needs the pages that were loaded for it. */
  readonly #seed: number;
  #shared: CollectionReads | undefined;
  #index = 0;
  #reply: Reply | undefined;
  /** The effects of the last look, unless they are a single hit. */
  #journal: Journal | undefined;

  constructor(call: ClientCall, command: ClientCommand) {
    this.command = command;
    this.#seed = call.server.random.u32() >>> SEED_SHIFT;
  }

  get call(): ClientCall {
    return this.command.call as ClientCall;
  }

  /** The view limits the number of looks. */
  get mayLook(): boolean {
    return true;
  }

  mayAnswer(): boolean {
    return this.#index < (this.#shared as CollectionReads).view.confirmedCount;
  }

  look(shared: CollectionReads): void {
    const { call } = this;
    const { run, view } = shared;
    const key = findOnlyKey(call.command, call.args) as Buffer;
    this.#shared = shared;
    this.#index = shared.count++;
    if (call.isTracked) call.effects.beforeRead(call, key);
    if (!view.beginRead(key, this.command.readId as number)) return;
    run.seed = this.#seed;
    this.#reply =
      view.provenParts.isHot && mayKeepReply(call) ? shared.list(call, key) : run.run(call);
    view.endRead(this.#reply === undefined ? undefined : bytesOf(this.#reply));
    this.#journal = shared.takeJournal();
  }

  /** Performs the effects of the last look, and passes on its reply. */
  answer(): void {
    const { call } = this;
    if (this.#journal === undefined) call.server.counters.keyspaceHits += 1;
    else replayRead(call, this.#journal);
    this.command.onReply(this.#reply as Reply);
  }
}
