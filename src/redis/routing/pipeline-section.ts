// The commands of a connection between two deferred commands (connection/deferred-commands.ts).
// They run at once, but what they publish is held until the deferred command before them has run.

import type { EventSink } from '../commands/keyspace-events.ts';

export class PipelineSection {
  /** The number of commands that may still have effects. */
  pendingCount = 0;
  #heldActions: (() => void)[] | undefined = [];

  get isHeld(): boolean {
    return this.#heldActions !== undefined;
  }

  release(): void {
    const actions = this.#heldActions ?? [];
    this.#heldActions = undefined;
    for (const action of actions) action();
  }

  /** Calls `action` at once if the section has been released. */
  afterRelease(action: () => void): void {
    if (this.#heldActions === undefined) action();
    else this.#heldActions.push(action);
  }

  /** Returns a sink that passes its events to `sink` after the release. */
  holdEvents(sink: EventSink): EventSink {
    return {
      isOn: sink.isOn,
      wants: (event) => sink.wants(event),
      publish: (event, keyspace, key, rank) => {
        // The key is a view of a receive buffer that is reused.
        const keyCopy = Buffer.from(key);
        this.afterRelease(() => sink.publish(event, keyspace, keyCopy, rank));
      },
    };
  }
}
