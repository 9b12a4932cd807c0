// The closures for operators. Each handles numbers or strings inline, and leaves all other operands
// to runtime/operations.ts. The closures of similar operators are written out separately, because
// V8 optimizes each function expression for the operations that it has seen there.

import type { Frame } from '../runtime/functions.ts';
import { allocateString } from '../runtime/meter.ts';
import {
  type ArithmeticSite,
  arithmetic,
  concatenate,
  equals,
  lengthOf,
  lessOrEqual,
  lessThan,
  modulo,
  power,
} from '../runtime/operations.ts';
import { isTruthy, type LuaValue } from '../runtime/values.ts';
import type { Arithmetic, Comparison } from '../syntax/syntax-tree.ts';
import { type Evaluate, type Operand, read, readEach } from './operand.ts';

export function arithmeticClosure(node: Arithmetic, left: Operand, right: Operand): Evaluate {
  const { operator, line } = node;
  const site = { operator, line, leftOrigin: left.origin, rightOrigin: right.origin };
  switch (operator) {
    case '+':
      return (frame) => {
        const a = read(frame, left);
        const b = read(frame, right);
        return typeof a === 'number' && typeof b === 'number'
          ? a + b
          : slowArithmetic(frame, site, a, b);
      };
    case '-':
      return (frame) => {
        const a = read(frame, left);
        const b = read(frame, right);
        return typeof a === 'number' && typeof b === 'number'
          ? a - b
          : slowArithmetic(frame, site, a, b);
      };
    case '*':
      return (frame) => {
        const a = read(frame, left);
        const b = read(frame, right);
        return typeof a === 'number' && typeof b === 'number'
          ? a * b
          : slowArithmetic(frame, site, a, b);
      };
    case '/':
      return (frame) => {
        const a = read(frame, left);
        const b = read(frame, right);
        return typeof a === 'number' && typeof b === 'number'
          ? a / b
          : slowArithmetic(frame, site, a, b);
      };
    case '%':
      return (frame) => {
        const a = read(frame, left);
        const b = read(frame, right);
        if (typeof a !== 'number' || typeof b !== 'number')
          return slowArithmetic(frame, site, a, b);
        // The result for small integers stays an integer in V8, which needs no allocation.
        return (a | 0) === a && (b | 0) === b && a >= 0 && b > 0 ? (a % b) | 0 : modulo(a, b);
      };
    case '^':
      return (frame) => {
        const a = read(frame, left);
        const b = read(frame, right);
        if (typeof a !== 'number' || typeof b !== 'number')
          return slowArithmetic(frame, site, a, b);
        return power(a, b);
      };
  }
}

function slowArithmetic(
  frame: Frame,
  site: ArithmeticSite & { line: number },
  a: LuaValue,
  b: LuaValue,
) {
  frame.line = site.line;
  return arithmetic(site, a, b);
}

export function unaryClosure(
  operator: '-' | 'not' | '#',
  operand: Operand,
  line: number,
): Evaluate {
  const { origin } = operand;
  if (operator === 'not') return (frame) => !isTruthy(read(frame, operand));
  if (operator === '#') {
    return (frame) => {
      const value = read(frame, operand);
      frame.line = line;
      return lengthOf(value, origin);
    };
  }
  const site = { operator: 'negate', line, leftOrigin: origin, rightOrigin: origin } as const;
  return (frame) => {
    const value = read(frame, operand);
    return typeof value === 'number' ? -value : slowArithmetic(frame, site, value, value);
  };
}

export function comparisonClosure(node: Comparison, left: Operand, right: Operand): Evaluate {
  const { operator, line } = node;
  if (operator === '==' || operator === '~=') {
    const expected = operator === '==';
    return (frame) => {
      const a = read(frame, left);
      const b = read(frame, right);
      if (typeof a === 'number') return (typeof b === 'number' && a === b) === expected;
      frame.line = line;
      return equals(a, b) === expected;
    };
  }
  const isReversed = operator === '>' || operator === '>=';
  if (operator === '<' || operator === '>') {
    return (frame) => {
      const a = read(frame, left);
      const b = read(frame, right);
      if (typeof a === 'number' && typeof b === 'number') return isReversed ? b < a : a < b;
      frame.line = line;
      return isReversed ? lessThan(b, a) : lessThan(a, b);
    };
  }
  return (frame) => {
    const a = read(frame, left);
    const b = read(frame, right);
    if (typeof a === 'number' && typeof b === 'number') return isReversed ? b <= a : a <= b;
    frame.line = line;
    return isReversed ? lessOrEqual(b, a) : lessOrEqual(a, b);
  };
}

export function logicalClosure(operator: 'and' | 'or', left: Operand, right: Operand): Evaluate {
  const stopsAt = operator === 'or';
  return (frame) => {
    const value = read(frame, left);
    return isTruthy(value) === stopsAt ? value : read(frame, right);
  };
}

export function concatClosure(parts: readonly Operand[], line: number): Evaluate {
  const origins = parts.map(({ origin }) => origin);
  if (parts.length > 2) {
    return (frame) => {
      const values = readEach(frame, parts);
      frame.line = line;
      return concatenate(values, origins);
    };
  }
  const [left, right] = parts as [Operand, Operand];
  return (frame) => {
    const a = read(frame, left);
    const b = read(frame, right);
    frame.line = line;
    if (typeof a !== 'string' || typeof b !== 'string') return concatenate([a, b], origins);
    allocateString(a.length + b.length);
    return a + b;
  };
}
