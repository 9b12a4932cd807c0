// A compiled expression that contains no call: a slot, a constant, or a closure that computes it.

import type { Frame, Origin } from '../runtime/functions.ts';
import type { LuaValue, Values } from '../runtime/values.ts';

export type Evaluate = (frame: Frame) => LuaValue;

/** All operands have the same shape, so that V8 inlines read() into every closure that uses it. */
export interface Operand {
  /** The frame slot that holds the operand's value; -1 if the value is not in a slot. */
  readonly slot: number;
  readonly evaluate: Evaluate | undefined;
  readonly constant: LuaValue;
  readonly origin: Origin | undefined;
}

/** The operands of an expression list. `rest` yields the values of a final call or `...`. */
export interface OperandList {
  readonly fixed: readonly Operand[];
  readonly rest: ((frame: Frame) => Values) | undefined;
}

export function slotOperand(slot: number, origin?: Origin): Operand {
  return { slot, evaluate: undefined, constant: undefined, origin };
}

export function constantOperand(constant: LuaValue): Operand {
  return { slot: -1, evaluate: undefined, constant, origin: undefined };
}

export function computedOperand(evaluate: Evaluate, origin?: Origin): Operand {
  return { slot: -1, evaluate, constant: undefined, origin };
}

export function read(frame: Frame, operand: Operand): LuaValue {
  if (operand.slot >= 0) return frame.slots[operand.slot] as LuaValue;
  return operand.evaluate === undefined ? operand.constant : operand.evaluate(frame);
}

export function readEach(frame: Frame, operands: readonly Operand[]): LuaValue[] {
  const values = new Array<LuaValue>(operands.length);
  for (let at = 0; at < operands.length; at++) values[at] = read(frame, operands[at] as Operand);
  return values;
}

export function readList(frame: Frame, { fixed, rest }: OperandList): Values {
  if (rest === undefined) return readEach(frame, fixed);
  if (fixed.length === 0) return rest(frame);
  const values = readEach(frame, fixed);
  const further = rest(frame);
  // For the usual few values, Array.concat() takes much longer than this loop.
  for (let at = 0; at < further.length; at++) values.push(further[at]);
  return values;
}
