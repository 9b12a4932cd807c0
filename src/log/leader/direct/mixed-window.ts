// Keeps the order of each key in a window that has both direct and logged commands. The two kinds
// go to different nodes, so they may leave together only if their keys differ:
//
//   SET a 1 NX   INCR b   EXPIRE a 60   │   SET b 1 XX
//   log          direct   log           │   waits for the next window
//
// A mergeable command follows a logged command on its key to the log. It must wait for the leader
// anyway, and otherwise each such pair would cost a long round trip.

import type { Slot } from '../../../base/ids.ts';
import type { Proposal } from '../proposals/proposal.ts';

export class MixedWindow {
  readonly #directSlots = new Set<Slot>();
  #loggedKeys: Set<string> | undefined;
  /** Whether a logged command may use any key, as a script does. */
  #isLoggedOnAnyKey = false;

  /** Returns the path of the next proposal, or undefined if it must wait for the next window. */
  choosePath(proposal: Proposal): 'direct' | 'log' | undefined {
    const { directKey, request } = proposal;
    if (directKey !== undefined) {
      if (this.#isLoggedOnAnyKey) return undefined;
      if (!this.#loggedKeys?.has(directKey.toString('latin1'))) return 'direct';
    } else if (!request.isOrderedByKey) return this.#directSlots.size === 0 ? 'log' : undefined;
    return this.#directSlots.has(slotOf(proposal)) ? undefined : 'log';
  }

  add(proposal: Proposal, path: 'direct' | 'log'): void {
    const { request } = proposal;
    if (path === 'direct') this.#directSlots.add(slotOf(proposal));
    else if (!request.isOrderedByKey || request.listKeys === undefined) {
      this.#isLoggedOnAnyKey = true;
    } else {
      this.#loggedKeys ??= new Set();
      for (const key of request.listKeys()) this.#loggedKeys.add(key.toString('latin1'));
    }
  }
}

function slotOf({ command }: Proposal): Slot {
  return (command as { readonly slot: Slot }).slot;
}
