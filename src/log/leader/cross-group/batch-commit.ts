// Commits the write set of a coordinated batch in all its groups (commit/coordinator.ts), and
// keeps its locks alive until the outcome is known.

import { assert } from '../../../base/assert.ts';
import { ByteWriter } from '../../../base/bytes.ts';
import { sleep, type Timer } from '../../../base/host/host.ts';
import type { NodeId } from '../../../base/ids.ts';
import { transferMs } from '../../../dynamo/admission/admission.ts';
import { writeObject } from '../../../dynamo/causality/object-format.ts';
import { TRANSACTION_BYTES_MAX } from '../../../dynamo/protocol/execution.ts';
import {
  isDeciding,
  LOCK_LEASE_MS,
  type TransactionId,
} from '../../../dynamo/protocol/messages/commit-messages.ts';
import type { Receipt, WriteReceipt } from '../../../dynamo/protocol/request.ts';
import {
  abort,
  type Call,
  decide,
  finish,
  type Part,
  type Response,
} from '../../commit/coordinator.ts';
import { AHEAD_ENTRY_BYTES } from '../locking/large-entry.ts';
import type { Wave } from '../pacing/coordinated-wave.ts';
import { runProcedure } from '../proposals/commit-calls.ts';
import type { WriteSet } from '../write-set/write-set.ts';
import type { LockedGroup } from './locked-group.ts';
import { logPagesAhead } from './pages-ahead.ts';
import type { RemoteDependencies, RemoteReads, RetryCause } from './remote-reads.ts';

const RENEWAL_MS = LOCK_LEASE_MS / 4;
/** A result waits this long for final positions. Without them, a client is notified in vain. */
const POSITIONS_WAIT_MS = 250;
/** A group with larger writes becomes the home group, because it then logs them only once. */
export const PARALLEL_BYTES_MAX = 64 * 1024;
const NO_WRITES = Buffer.alloc(0);

export class BatchCommit {
  /**
   * The receipts that all commands share. The nodes of a write are a majority of one group.
   */
  readonly receipts: { readonly read: Receipt; readonly write: WriteReceipt };
  readonly #dependencies: RemoteDependencies;
  readonly #id: TransactionId;
  readonly #wave: Wave | undefined;
  readonly #reads: RemoteReads;
  readonly #nodes: NodeId[] = [];
  readonly #groupReceipts: WriteReceipt[] = [];
  readonly #finished = Promise.withResolvers<void>();
  /** The groups in which the marks of an intent do not stand in for its writes (CommitReply). */
  readonly #unresolved = new Set<LockedGroup>();
  /** The requests that the reply must wait for. */
  readonly #resolutions: Promise<Response>[] = [];
  readonly #commits: Promise<Response>[] = [];
  /** Maps provisional to final positions. */
  readonly #positions = new Map<number, number>();
  #wantsPositions = false;
  #isParallel = false;
  #hasFailure = false;
  #transferMs = 0;
  #renewal: Timer;

  constructor(
    dependencies: RemoteDependencies,
    { id, wave }: { readonly id: TransactionId; readonly wave?: Wave },
    reads: RemoteReads,
  ) {
    const { clock, view } = dependencies.context;
    const { durability } = reads.keyspace;
    const read = { fallbacks: [], durability, epoch: view.epoch, nodes: this.#nodes };
    const write = { ...read, settled: this.#finished.promise, groups: this.#groupReceipts };
    this.receipts = { read, write };
    this.#dependencies = dependencies;
    this.#id = id;
    this.#wave = wave;
    this.#reads = reads;
    this.#renewal = clock.after(RENEWAL_MS, this.#renew);
  }

  /** Resolves as soon as the clients may learn the outcome. The groups learn it afterwards. */
  async commit(
    writeSet: WriteSet,
    wantsPositions: boolean,
  ): Promise<'committed' | 'unknown' | RetryCause> {
    this.#wantsPositions = wantsPositions;
    const bytes = writeSet.bytes + this.#reads.keyBytes;
    this.#transferMs = transferMs(Math.min(bytes, TRANSACTION_BYTES_MAX));
    // Later renewals would wait behind the writes.
    if (this.#transferMs > RENEWAL_MS) {
      for (const group of this.#reads.groups.values()) void group.renew(2 * this.#transferMs);
    }
    const goesAhead = writeSet.newPageBytes > 0 && bytes > AHEAD_ENTRY_BYTES;
    const cause = goesAhead ? await logPagesAhead(writeSet, this.#reads) : undefined;
    if (cause !== undefined) {
      this.abort();
      return cause;
    }
    const parts = this.#partsOf(writeSet);
    this.#isParallel = this.#mayDecideInParallel(parts);
    const transaction = { id: this.#id, parts, isParallel: this.#isParallel };
    const outcome = await runProcedure(decide(transaction), this.#perform);
    this.#renewal.cancel();
    await this.#wave?.finishStep('decision');
    const sendOutcome = () => {
      void runProcedure(finish(transaction, outcome), this.#perform);
      void this.whenResolved().then(() => this.#finished.resolve());
    };
    const isUrgent = wantsPositions || this.#unresolved.size > 0 || this.#reads.waiters.size > 0;
    if (this.#wave?.isLingering && !isUrgent) void this.#wave.whenNextBegins().then(sendOutcome);
    else sendOutcome();
    if (outcome === 'aborted') return this.#hasFailure ? 'failure' : 'conflict';
    if (outcome === 'unknown') return outcome;
    assert(this.#resolutions.length === this.#unresolved.size, 'all commits leave at once');
    if (wantsPositions) {
      const { clock } = this.#dependencies.context;
      await Promise.race([this.whenResolved(), sleep(clock, POSITIONS_WAIT_MS)]);
    }
    const responses = await Promise.all(this.#resolutions);
    return responses.every((response) => response === 'yes') ? 'committed' : 'unknown';
  }

  /** Resolves when the participants have answered the commits that have been sent. */
  whenResolved(): Promise<unknown> {
    return Promise.all(this.#commits);
  }

  /** A position that no group has reported stays provisional, and so matches no logged write. */
  readonly finalOf = (position: number): number => this.#positions.get(position) ?? position;

  /** Releases the locks instead of committing. */
  abort(): void {
    this.#wave?.skipDecision();
    this.#renewal.cancel();
    const groups = this.#listLockedGroups().map(({ group }) => group.id);
    void runProcedure(abort(this.#id, groups), this.#perform);
  }

  readonly #renew = (): void => {
    for (const group of this.#reads.groups.values()) void this.#renewIn(group);
    this.#renewal = this.#dependencies.context.clock.after(RENEWAL_MS, this.#renew);
  };

  /** A run that asks for no further key learns only here that it has been wounded. */
  async #renewIn(group: LockedGroup): Promise<void> {
    if ((await group.renew(0)) === 'lost') this.#reads.loss ??= 'conflict';
  }

  #listLockedGroups(): LockedGroup[] {
    return [...this.#reads.groups.values()].filter(({ reply }) => reply !== undefined);
  }

  #mayDecideInParallel(parts: readonly Part[]): boolean {
    const bytes = Math.max(...parts.map(({ writes }) => writes.length));
    if (bytes > 0) return bytes <= PARALLEL_BYTES_MAX;
    // A leader may reach the members that this node cannot ask for their terms.
    return this.#listLockedGroups().every(({ group }) =>
      group.id.members.every(group.view.isAlive),
    );
  }

  #partsOf({ isIncomplete, records }: WriteSet): Part[] {
    assert(!isIncomplete, 'only a complete write set is committed');
    const writers = new Map<LockedGroup, ByteWriter>();
    for (const record of records) {
      if (record.written === undefined) continue;
      const group = this.#reads.groupOf(record.slot);
      assert(group.reply !== undefined, 'a transaction writes only where it has locks');
      const writer = writers.get(group) ?? new ByteWriter();
      writers.set(group, writer);
      record.writeItem(writer, record.toObject(), writeObject);
    }
    return this.#listLockedGroups().map((locked) => ({
      group: locked.group.id,
      grant: locked.reply!.grant,
      writes: writers.get(locked)?.view() ?? NO_WRITES,
    }));
  }

  readonly #perform = (call: Call): Promise<Response> => {
    const group = this.#reads.groups.get(this.#dependencies.groups.named(call.group))!;
    const isAwaited = call.request.kind === 'commit' && this.#unresolved.has(group);
    const response = this.#call(group, call, isAwaited || call.request.kind === 'decide');
    if (call.request.kind === 'commit') this.#commits.push(response);
    if (isAwaited) this.#resolutions.push(response);
    return response;
  };

  async #call(group: LockedGroup, call: Call, awaitsCopies: boolean): Promise<Response> {
    const { calls, context } = this.#dependencies;
    const { request } = call;
    const decides = request.kind !== 'check-term' && isDeciding(request);
    // A timeout of these requests would leave the clients without an outcome.
    const extraMs = this.#transferMs + (awaitsCopies || decides ? context.requestMs : 0);
    const options = {
      slot: group.slot,
      awaitsCopies,
      wantsPositions: this.#wantsPositions,
      mayCombine: this.#isParallel && !awaitsCopies && !this.#wantsPositions,
      extraMs,
    };
    const { needsResolution, positions = [], receipt, response } = await calls.call(call, options);
    for (const { provisional, final } of positions) this.#positions.set(provisional, final);
    this.#hasFailure ||= response === 'unexecuted' || response === 'unknown';
    if (needsResolution) this.#unresolved.add(group);
    const { kind } = request;
    if (decides && this.#nodes.length === 0) {
      this.#nodes.push(...(receipt?.nodes.slice(0, group.group.majority) ?? []));
    }
    if (kind === 'prepare') return response;
    if (receipt !== undefined) this.#groupReceipts.push(receipt);
    // A group that has not confirmed its commit has the intent on a majority.
    else if (kind === 'commit')
      this.#groupReceipts.push({ ...this.receipts.write, groups: undefined });
    return response;
  }
}
