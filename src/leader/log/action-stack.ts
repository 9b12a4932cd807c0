// Holds the actions of the Raft steps that are being performed. A batch takes about ten steps, and
// an array for each of them would be a large part of its garbage. An action may cause a further
// step, whose actions are placed above those of the current step.

import type { Action, ActionList } from '../../raft/state.ts';

export class ActionStack implements ActionList {
  readonly #actions: (Action | undefined)[] = [];
  #length = 0;
  /** The index at which the actions of the latest step begin. */
  #start = 0;

  get length(): number {
    return this.#length;
  }

  /** Begins the actions of a step, and returns the index of the first action. */
  beginStep(): number {
    this.#start = this.#length;
    return this.#start;
  }

  /** Removes the actions of the step that has begun at `start`. */
  endStep(start: number): void {
    while (this.#length > start) this.#actions[--this.#length] = undefined;
  }

  at(index: number): Action | undefined {
    return index < this.#length ? this.#actions[index] : undefined;
  }

  /** Whether the latest step has an action of this kind. */
  has(kind: Action['kind']): boolean {
    for (let index = this.#start; index < this.#length; index++) {
      if (this.#actions[index]?.kind === kind) return true;
    }
    return false;
  }

  push(action: Action): void {
    this.#actions[this.#length++] = action;
  }

  /** Inserts an action before the other actions of the latest step. */
  unshift(action: Action): void {
    for (let index = this.#length++; index > this.#start; index--) {
      this.#actions[index] = this.#actions[index - 1];
    }
    this.#actions[this.#start] = action;
  }
}
