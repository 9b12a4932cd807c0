// Turns the syntax tree of an expression into a function of a row.

import { abbreviate, refuse } from '../option-reader.ts';
import { COSTS, type WorkMeter } from '../work-meter.ts';
import type { Expression, Operator } from './expression-parser.ts';
import { CASE, EXISTS } from './functions.ts';
import {
  type Cell,
  compareOperands,
  compareValues,
  isTrue,
  readCell,
  toNumber,
  type Value,
} from './values.ts';

export type Evaluator = (cells: readonly Cell[], meter: WorkMeter) => Value;

/** Returns the position of a property in a row, or refuses its name. */
type SlotFinder = (name: string) => number;
type Operation = (left: Value, right: Value) => number | boolean;

const OPERATIONS: Readonly<Record<Exclude<Operator, '&&' | '||'>, Operation>> = {
  '==': (left, right) => compareValues(left, right) === 0,
  '!=': (left, right) => compareValues(left, right) !== 0,
  '<': (left, right) => compareOperands(left, right) < 0,
  '<=': (left, right) => compareOperands(left, right) <= 0,
  '>': (left, right) => compareOperands(left, right) > 0,
  '>=': (left, right) => compareOperands(left, right) >= 0,
  '+': (left, right) => requireNumber(left) + requireNumber(right),
  '-': (left, right) => requireNumber(left) - requireNumber(right),
  '*': (left, right) => requireNumber(left) * requireNumber(right),
  '/': (left, right) => requireNumber(left) / requireNumber(right),
  '%': (left, right) => requireNumber(left) % requireNumber(right),
  '^': (left, right) => requireNumber(left) ** requireNumber(right),
};

function requireNumber(value: Value): number {
  return toNumber(value) ?? refuse('Could not convert value to a number');
}

export function compileExpression(expression: Expression, findSlot: SlotFinder): Evaluator {
  switch (expression.kind) {
    case 'literal':
      return () => expression.value;
    case 'property':
      return compileProperty(expression.name, findSlot);
    case 'not': {
      const operand = compileExpression(expression.operand, findSlot);
      return (cells, meter) => Number(!isTrue(operand(cells, meter)));
    }
    case 'operation':
      return compileOperation(expression, findSlot);
    case 'call':
      return compileCall(expression, findSlot);
  }
}

function compileProperty(name: string, findSlot: SlotFinder): Evaluator {
  const slot = findSlot(name);
  return (cells) => {
    const value = readCell(cells[slot]);
    if (value !== undefined) return value;
    return refuse(
      'Could not find the value for a parameter name, consider using EXISTS if applicable ' +
        `for ${abbreviate(name)}`,
    );
  };
}

function compileOperation(
  { operator, operands }: Extract<Expression, { kind: 'operation' }>,
  findSlot: SlotFinder,
): Evaluator {
  const left = compileExpression(operands[0], findSlot);
  const right = compileExpression(operands[1], findSlot);
  if (operator === '&&' || operator === '||') {
    const decisive = operator === '||';
    return (cells, meter) => {
      meter.charge(COSTS.clause);
      const isDecided = isTrue(left(cells, meter)) === decisive;
      return Number(isDecided ? decisive : isTrue(right(cells, meter)));
    };
  }
  const operation = OPERATIONS[operator];
  return (cells, meter) => {
    const first = left(cells, meter);
    const second = right(cells, meter);
    meter.charge(COSTS.clause + countBytes(first) + countBytes(second));
    return Number(operation(first, second));
  };
}

function compileCall(
  { callee, operands }: Extract<Expression, { kind: 'call' }>,
  findSlot: SlotFinder,
): Evaluator {
  const [first] = operands;
  if (callee === EXISTS && first?.kind === 'property') {
    const slot = findSlot(first.name);
    return (cells, meter) => callee.call([readCell(cells[slot]) ?? null], meter);
  }
  const evaluators = operands.map((operand) => compileExpression(operand, findSlot));
  if (callee === CASE) {
    // The other branch may use a missing property.
    const [condition, ifTrue, ifFalse] = evaluators as [Evaluator, Evaluator, Evaluator];
    return (cells, meter) => (isTrue(condition(cells, meter)) ? ifTrue : ifFalse)(cells, meter);
  }
  return (cells, meter) => {
    const values = evaluators.map((evaluate) => evaluate(cells, meter));
    meter.charge(COSTS.visit);
    for (const value of values) meter.charge(COSTS.clause + countBytes(value));
    return callee.call(values, meter);
  };
}

function countBytes(value: Value): number {
  return typeof value === 'string' ? value.length : 0;
}
