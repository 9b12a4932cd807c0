// Upgrades a data directory that may have intents, the stored transactions of build 967a4e78
// (leader/maintenance/old-intents.ts).
//
// 1. A starting node looks for intents in its own copies. Their slots are _pending_. Once a search
//    has found nothing, the directory records that, and is not searched again.
// 2. The node asks the leader of each pending slot to finish the intent, until that succeeds.
// 3. A leader executes no command of a client in a slot that is pending on its node.
//
// A leader may lack an intent that a majority has. So a member tells a candidate its pending slots
// before it votes, and slots do not migrate to another group while any slot is pending.

import { KvorumError } from '../../base/errors.ts';
import { sleep } from '../../base/host/host.ts';
import type { KeyspaceNumber, Slot } from '../../base/ids.ts';
import { decodeObject } from '../../dynamo/causality/object-format.ts';
import type { MemberIndex, SlotAt } from '../../dynamo/protocol/addressing.ts';
import { EMPTY, repeated } from '../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../dynamo/protocol/calls/peer-call.ts';
import { KEYSPACE, record, SLOT } from '../../dynamo/protocol/field-codec.ts';
import type { RunOnPages } from '../../dynamo/protocol/messages/page-commands.ts';
import type { PendingIntents } from '../../dynamo/replication/replica/context.ts';
import type { LoadedContext } from '../../log/leader/log/log-context.ts';
import { findIntent, intentKeyOf } from '../../log/leader/maintenance/old-intents.ts';
import type { ServerLink } from './server-link.ts';

export const REPORT_PENDING_SLOTS = new PeerCall('report-pending-slots', {
  request: record({ keyspace: KEYSPACE, slots: repeated(SLOT) }),
  response: EMPTY,
});
/** Number of intents that are finished concurrently. */
const SLOTS_PER_STEP = 256;
const RETRY_MS = 100;

export class IntentUpgrade implements PendingIntents {
  readonly #context: LoadedContext;
  readonly #servers: ServerLink;
  readonly #runOnPages: RunOnPages;
  /** The pending slots of each keyspace that has any. */
  readonly #pending = new Map<KeyspaceNumber, Set<Slot>>();
  #state: 'stopped' | 'idle' | 'finishing' = 'stopped';

  constructor(context: LoadedContext, servers: ServerLink, runOnPages: RunOnPages) {
    this.#context = context;
    this.#servers = servers;
    this.#runOnPages = runOnPages;
    servers.handle(REPORT_PENDING_SLOTS, ({ keyspace, slots }) => {
      for (const slot of slots) this.#add({ keyspace, slot });
    });
  }

  /** Searches the local copies. It must finish before this node votes or leads. */
  async search(): Promise<void> {
    const { dead, engine, logs } = this.#context;
    // An intent is an expired value, so only the slots with dead keys can have one.
    if (logs.isFreeOfIntents || dead.size === 0) return;
    let isComplete = true;
    for (const { keyspace, slot } of dead.all()) {
      try {
        const stored = await engine.get({ keyspace, slot, key: intentKeyOf(slot) });
        if (stored && findIntent(decodeObject(stored.value))) this.#add({ keyspace, slot });
      } catch (error) {
        // The slot is damaged. It is rebuilt from the other replicas, which search too.
        if (!(error instanceof KvorumError)) throw error;
        isComplete = false;
      }
    }
    if (isComplete && this.isFinished) logs.noteFreeOfIntents();
  }

  start(): void {
    this.#state = 'idle';
    void this.#finishAll();
  }

  close(): void {
    this.#state = 'stopped';
  }

  get isFinished(): boolean {
    return this.#pending.size === 0;
  }

  isPending(keyspace: KeyspaceNumber, slot: Slot): boolean {
    return this.#pending.get(keyspace)?.has(slot) === true;
  }

  reportTo(candidate: MemberIndex, keyspace: KeyspaceNumber): Promise<void> | undefined {
    const slots = this.#pending.get(keyspace);
    if (slots === undefined) return undefined;
    const request = REPORT_PENDING_SLOTS.encode({ keyspace, slots: [...slots] });
    const number = this.#context.view.nodeNumber(candidate);
    return this.#servers.request(number, request).then((response) => {
      if (response !== undefined) return;
      const why = 'the candidate has not confirmed the slots with unfinished transactions';
      throw new KvorumError('NO_ANSWER', why, 'Retry the request.');
    });
  }

  #add({ keyspace, slot }: SlotAt): void {
    this.#pending.getOrInsert(keyspace, new Set()).add(slot);
    void this.#finishAll();
  }

  async #finishAll(): Promise<void> {
    if (this.#state !== 'idle') return;
    this.#state = 'finishing';
    while (this.#state === 'finishing' && !this.isFinished) {
      await Promise.all(
        [...this.#pending].map(([keyspace, slots]) => this.#finishIn(keyspace, slots)),
      );
      if (!this.isFinished) await sleep(this.#context.clock, RETRY_MS);
    }
    if (this.#state === 'finishing') this.#state = 'idle';
  }

  /** Makes one attempt for each pending slot of a keyspace. */
  async #finishIn(keyspace: KeyspaceNumber, pending: Set<Slot>): Promise<void> {
    const found = this.#context.view.keyspaces.find(({ number }) => number === keyspace);
    if (found === undefined || found.isDropped) pending.clear();
    const finish = async (slot: Slot) => {
      const task = { kind: 'expire', key: intentKeyOf(slot) } as const;
      try {
        await this.#runOnPages(keyspace, { kind: 'pages', slot, task });
        pending.delete(slot);
      } catch (error) {
        // The group has no majority, for example, or its disks are full.
        if (!(error instanceof KvorumError)) throw error;
      }
    };
    const slots = [...pending];
    while (slots.length > 0 && this.#state === 'finishing') {
      await Promise.all(slots.splice(0, SLOTS_PER_STEP).map(finish));
    }
    if (pending.size === 0) this.#pending.delete(keyspace);
  }
}
