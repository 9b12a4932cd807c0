// The blocking commands that are running on this node, and the end of those whose user has lost a
// permission. The leader serves a waiter without asking its node, and the cancellation travels to
// the leader like any other request. So a change of the users is acknowledged only when every live
// node reports that its revoked commands have ended: no later write can then be served to them.

import { type Clock, sleep } from '../../base/host/host.ts';
import type { Store } from '../../cluster/node/store.ts';
import { BOOLEAN, EMPTY } from '../../dynamo/protocol/calls/call-codecs.ts';
import { PeerCall } from '../../dynamo/protocol/calls/peer-call.ts';
import { BlockingWindow } from './blocking-window.ts';

/** What INFO reports of a command that waits. */
interface Wait {
  /** The keys, each with its database number as a prefix. */
  readonly keys: readonly string[];
  readonly hasTimeout: boolean;
  /** Whether the deletion of a key ends the wait, as it does for XREADGROUP. */
  readonly endsOnDelete: boolean;
}

export interface BlockedCommand {
  /** Set once the command has found no element. */
  describeWait?: () => Wait;
  /** Cancels the command if its user may not run it any more, and returns whether that is so. */
  cancelIfDenied(): boolean;
  /** Ends the wait on the leader if the database is closed. The command waits again afterwards. */
  interruptIfClosed?: () => void;
}

/** Asks whether the receiver has a revoked command that has not ended. */
export const HAS_REVOKED = new PeerCall('has-revoked-commands', {
  request: EMPTY,
  response: BOOLEAN,
});
const POLL_MS = 10;

export class BlockedClients {
  readonly window: BlockingWindow;
  readonly #servers: Store['servers'];
  readonly #clock: Clock;
  readonly #permitted = new Set<BlockedCommand>();
  readonly #revoked = new Set<BlockedCommand>();

  constructor(servers: Store['servers'], clock: Clock) {
    this.window = new BlockingWindow(clock);
    this.#servers = servers;
    this.#clock = clock;
    servers.handle(HAS_REVOKED, () => this.#revoked.size > 0);
  }

  add(command: BlockedCommand): void {
    this.#permitted.add(command);
  }

  /** Must be called when the leader can no longer serve the command. */
  remove(command: BlockedCommand): void {
    this.#permitted.delete(command);
    this.#revoked.delete(command);
  }

  listWaits(): Wait[] {
    return [...this.#permitted].flatMap((command) => command.describeWait?.() ?? []);
  }

  interruptAll(): void {
    for (const command of this.#permitted) command.interruptIfClosed?.();
  }

  /** Cancels the commands that the current users may not run. */
  cancelDenied(): void {
    for (const command of this.#permitted) {
      if (!command.cancelIfDenied()) continue;
      this.#permitted.delete(command);
      this.#revoked.add(command);
    }
  }

  /**
   * Resolves when no live node has a revoked command. The deadline of a command bounds the wait.
   */
  async awaitCancellations(): Promise<void> {
    for (;;) {
      const responses = await this.#servers.broadcast(HAS_REVOKED.encode(null));
      if (this.#revoked.size === 0 && !responses?.includes(true)) return;
      await sleep(this.#clock, POLL_MS);
    }
  }
}
