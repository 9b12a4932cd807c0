// The compiled steps for Lua calls, returns and loops.

import { call, callFromStep, codeOf, newSlots, pushFrame, tailCall } from '../runtime/calls.ts';
import { runtimeError } from '../runtime/errors.ts';
import {
  CALLED,
  type CallSite,
  Closure,
  Frame,
  RETURNED,
  type Step,
} from '../runtime/functions.ts';
import { IPAIRS_ITERATOR, PAIRS_ITERATOR } from '../runtime/iterators.ts';
import { spend } from '../runtime/meter.ts';
import { toNumber } from '../runtime/operations.ts';
import { LuaTable } from '../runtime/table.ts';
import { allResults, type LuaValue, NO_VALUES } from '../runtime/values.ts';
import { type Operand, type OperandList, read, readList } from './operand.ts';

export function callStep(site: CallSite, callee: Operand, args: OperandList): Step {
  const { fixed, rest } = args;
  return (frame) => {
    const target = read(frame, callee);
    if (rest === undefined && target instanceof Closure) {
      const code = codeOf(target);
      if (fixed.length <= code.parameterCount) {
        // The arguments go directly into the slots of the new frame.
        const slots = newSlots(code);
        for (let at = 0; at < fixed.length; at++) slots[at] = read(frame, fixed[at] as Operand);
        frame.line = site.line;
        pushFrame(new Frame(frame, target, slots, site));
        return CALLED;
      }
    }
    return callFromStep(frame, site, target, readList(frame, args));
  };
}

export function tailCallStep(site: CallSite, callee: Operand, args: OperandList): Step {
  return (frame) => tailCall(frame, site, read(frame, callee), readList(frame, args));
}

export function returnStep(values: OperandList): Step {
  const { fixed, rest } = values;
  if (rest === undefined && fixed.length === 1) {
    const value = fixed[0] as Operand;
    return (frame) => {
      frame.results = read(frame, value);
      return RETURNED;
    };
  }
  const isEmpty = rest === undefined && fixed.length === 0;
  return (frame) => {
    frame.results = isEmpty ? NO_VALUES : readList(frame, values);
    return RETURNED;
  };
}

/** A `for` loop has this many slots of hidden state, followed by its variables. */
export const LOOP_STATE_SLOTS = 4;

export interface LoopLayout {
  readonly firstSlot: number;
  readonly variableCount: number;
  readonly line: number;
  /** The units of work charged for one loop iteration. */
  readonly cost: number;
  readonly bodyStep: number;
  readonly exitStep: number;
}

const RANGE_PARTS = ['initial value', 'limit', 'step'];

/** Checks the start, limit and step of a numeric loop, and moves the counter one step back. */
export function prepareRangeStep(firstSlot: number, line: number, next: number): Step {
  return (frame) => {
    const { slots } = frame;
    for (let part = 0; part < RANGE_PARTS.length; part++) {
      const value = toNumber(slots[firstSlot + part] as LuaValue);
      frame.line = line;
      if (value === undefined) throw runtimeError(`'for' ${RANGE_PARTS[part]} must be a number`);
      slots[firstSlot + part] = value;
    }
    (slots[firstSlot] as number) -= slots[firstSlot + 2] as number;
    return next;
  };
}

/**
 * Returns the step of a numeric `for` loop, whose hidden state is the counter, the limit and the
 * step size.
 */
export function rangeStep({ firstSlot, cost, bodyStep, exitStep }: LoopLayout): Step {
  return ({ slots }) => {
    const limit = slots[firstSlot + 1] as number;
    const step = slots[firstSlot + 2] as number;
    const counter = (slots[firstSlot] as number) + step;
    if (!(step > 0 ? counter <= limit : counter >= limit)) return exitStep;
    slots[firstSlot] = counter;
    slots[firstSlot + LOOP_STATE_SLOTS] = counter;
    spend(cost);
    return bodyStep;
  };
}

/**
 * Returns the step of a generic `for` loop, whose hidden state is the iterator, its subject, the
 * control value, and a table cursor for `pairs`.
 */
export function iteratorStep(layout: LoopLayout): Step {
  const { firstSlot, variableCount, line, cost, bodyStep, exitStep } = layout;
  const origin = { kind: 'local', name: '(for generator)' } as const;
  const site = { line, origin, resultSlot: 0, resultCount: 0, nextStep: 0 };
  const firstVariable = firstSlot + LOOP_STATE_SLOTS;
  return (frame) => {
    const slots = frame.slots as LuaValue[];
    const iterator = slots[firstSlot];
    const subject = slots[firstSlot + 1];
    const control = slots[firstSlot + 2];
    let values = NO_VALUES;
    let key: LuaValue;
    let value: LuaValue;
    frame.line = line;
    spend(cost);
    if (iterator === PAIRS_ITERATOR && subject instanceof LuaTable) {
      const previous = slots[firstSlot + 3] as number | undefined;
      // An insertion may have moved the table's entries, in which case the key is looked up again.
      const isValid = previous !== undefined && subject.keyAt(previous) === control;
      const cursor = subject.nextCursor(isValid ? previous : subject.cursorOf(control));
      if (cursor === 0) return exitStep;
      slots[firstSlot + 3] = cursor;
      key = subject.keyAt(cursor);
      value = subject.valueAt(cursor);
    } else if (iterator === IPAIRS_ITERATOR && subject instanceof LuaTable && isIndex(control)) {
      key = control + 1;
      value = subject.get(key);
      if (value === undefined) return exitStep;
    } else {
      values = allResults(call(iterator, [subject, control], site));
      key = values[0];
      value = values[1];
      if (key === undefined) return exitStep;
    }
    slots[firstSlot + 2] = key;
    slots[firstVariable] = key;
    if (variableCount > 1) slots[firstVariable + 1] = value;
    for (let at = 2; at < variableCount; at++) slots[firstVariable + at] = values[at];
    return bodyStep;
  };
}

function isIndex(value: LuaValue): value is number {
  return typeof value === 'number' && (value | 0) === value;
}
