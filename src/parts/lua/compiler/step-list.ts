// Collects the steps of one function, allocates its slots, and resolves its jumps.

import type { Step } from '../runtime/functions.ts';
import { spend } from '../runtime/meter.ts';
import type { Variable } from '../syntax/syntax-tree.ts';

/** A jump target in the step list. Its `step` is valid only inside a StepFactory. */
export class Label {
  step = -1;
}

/** Creates a step once the indexes of all steps are known. `next` is the step that follows. */
export type StepFactory = (next: number) => Step;

const WORK_PER_STEP = 500;

export class StepList {
  /**
   * The first free frame slot. Slots are allocated like a stack, and freed by resetting this field.
   */
  freeSlot = 0;
  slotCount = 0;
  /** A label in this list is a forward jump, which link() removes. */
  readonly #items: (StepFactory | Label)[] = [];
  readonly #labels: Label[] = [];
  readonly #slots = new Map<Variable, number>();

  /** Allocates `count` frame slots and returns the first. */
  allocateSlots(count = 1): number {
    this.freeSlot += count;
    this.slotCount = Math.max(this.slotCount, this.freeSlot);
    return this.freeSlot - count;
  }

  bind(variable: Variable, slot: number): void {
    this.#slots.set(variable, slot);
  }

  slotOf(variable: Variable): number {
    return this.#slots.get(variable) as number;
  }

  add(factory: StepFactory): void {
    spend(WORK_PER_STEP);
    this.#items.push(factory);
  }

  /**
   * Adds a forward jump. A backward jump must be a step instead, so that it charges the work of the
   * iteration.
   */
  jump(label: Label): void {
    this.#items.push(label);
  }

  place(label: Label): Label {
    label.step = this.#items.length;
    this.#labels.push(label);
    return label;
  }

  link(): { readonly steps: Step[]; readonly firstStep: number } {
    const items = this.#items;
    // For each position, the index of the step that runs when control arrives there.
    const targets = new Int32Array(items.length + 1);
    let count = items.filter((item) => !(item instanceof Label)).length;
    for (let at = items.length - 1; at >= 0; at--) {
      const item = items[at];
      targets[at] = item instanceof Label ? (targets[item.step] as number) : --count;
    }
    for (const label of this.#labels) label.step = targets[label.step] as number;
    const steps: Step[] = [];
    for (const [at, item] of items.entries()) {
      spend(WORK_PER_STEP);
      if (!(item instanceof Label)) steps.push(item(targets[at + 1] as number));
    }
    return { steps, firstStep: targets[0] as number };
  }
}
