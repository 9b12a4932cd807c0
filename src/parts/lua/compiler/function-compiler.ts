// Compiles the statements of one function into its list of steps.

import {
  ALL_RESULTS,
  type Frame,
  type FunctionCode,
  type Prototype,
  RETURNED,
} from '../runtime/functions.ts';
import { allocate, OBJECT_BYTES, spend } from '../runtime/meter.ts';
import { LuaTable } from '../runtime/table.ts';
import { Box, type LuaValue } from '../runtime/values.ts';
import type {
  Assignable,
  Assignment,
  Block,
  Conditional,
  ConditionalLoop,
  Expression,
  ForLoop,
  FunctionDefinition,
  Statement,
  Variable,
} from '../syntax/syntax-tree.ts';
import {
  iteratorStep,
  LOOP_STATE_SLOTS,
  prepareRangeStep,
  rangeStep,
  returnStep,
  tailCallStep,
} from './control-steps.ts';
import { ExpressionCompiler, isMultiValued, upvalueOf } from './expression-compiler.ts';
import {
  computedOperand,
  constantOperand,
  type Evaluate,
  type Operand,
  read,
  slotOperand,
} from './operand.ts';
import { Label, StepList } from './step-list.ts';
import { assignIndexStep, GLOBALS } from './table-closures.ts';

/**
 * The units of work charged for a call or a loop iteration, in addition to one unit for each token.
 */
const BASE_COST = 8;
const NIL = constantOperand(undefined);

export function newPrototype(
  definition: FunctionDefinition,
  { source, chunk }: Pick<Prototype, 'source' | 'chunk'>,
): Prototype {
  const prototype: Prototype = {
    source,
    chunk,
    code: undefined,
    compile: () => new FunctionCompiler(prototype).compile(definition),
  };
  return prototype;
}

class FunctionCompiler {
  readonly #steps = new StepList();
  readonly #expressions: ExpressionCompiler;
  /** The jump label for the exit of the innermost loop. */
  #loopExit = new Label();

  constructor(prototype: Prototype) {
    const { source, chunk } = prototype;
    this.#expressions = new ExpressionCompiler(this.#steps, (definition) => {
      return newPrototype(definition, { source, chunk });
    });
  }

  compile({ parameters, isVariadic, arg, body, tokenCount }: FunctionDefinition): FunctionCode {
    this.#declare(parameters, this.#steps.allocateSlots(parameters.length));
    if (arg !== undefined) {
      const value = this.#expressions.copy(arg.isTable ? computedOperand(newArgTable) : NIL);
      this.#declare([arg.variable], value.slot);
    }
    this.#compileBlock(body);
    this.#compileReturn([]);
    const { steps, firstStep } = this.#steps.link();
    const emptySlots: undefined[] = [];
    while (emptySlots.length < this.#steps.slotCount) emptySlots.push(undefined);
    const cost = BASE_COST + tokenCount;
    return { steps, firstStep, emptySlots, parameterCount: parameters.length, isVariadic, cost };
  }

  /** Binds variables to the consecutive slots that hold their initial values. */
  #declare(variables: readonly Variable[], firstSlot: number): void {
    for (const [at, variable] of variables.entries()) {
      const slot = firstSlot + at;
      this.#steps.bind(variable, slot);
      if (!variable.isCaptured) continue;
      this.#steps.add((next) => ({ slots }) => {
        slots[slot] = new Box(slots[slot] as LuaValue);
        return next;
      });
    }
  }

  #compileBlock(block: Block): void {
    const { freeSlot } = this.#steps;
    for (const statement of block) this.#compileStatement(statement);
    this.#steps.freeSlot = freeSlot;
  }

  #compileStatement(node: Statement): void {
    const steps = this.#steps;
    let { freeSlot } = steps;
    switch (node.kind) {
      case 'local':
        this.#declare(node.variables, this.#compileAdjusted(node.values, node.variables.length));
        freeSlot += node.variables.length;
        break;
      case 'local-function':
        this.#compileLocalFunction(node.variable, node.value);
        freeSlot += 1;
        break;
      case 'assign':
        if (node.targets.length === 1 && node.values.length === 1) this.#compileAssignment(node);
        else this.#compileMultipleAssignment(node);
        break;
      case 'call':
        this.#expressions.compileCall(node, { slot: 0, count: 0 });
        break;
      case 'do':
        this.#compileBlock(node.body);
        break;
      case 'if':
        this.#compileConditional(node);
        break;
      case 'return':
        this.#compileReturn(node.values);
        break;
      case 'break':
        steps.jump(this.#loopExit);
        break;
      default:
        this.#compileLoop(node);
    }
    steps.freeSlot = freeSlot;
  }

  /** A large script defines dozens of functions in each run, so each takes only one step. */
  #compileLocalFunction(variable: Variable, definition: Expression): void {
    const slot = this.#steps.allocateSlots();
    this.#steps.bind(variable, slot);
    const closure = this.#expressions.compile(definition);
    if (!variable.isCaptured) {
      this.#expressions.store(closure, slot);
      return;
    }
    const createClosure = closure.evaluate as Evaluate;
    this.#steps.add((next) => (frame) => {
      // The box comes first, because a recursive function captures it.
      const box = new Box(undefined);
      frame.slots[slot] = box;
      box.value = createClosure(frame);
      return next;
    });
  }

  /** Evaluates a list into exactly `count` new slots, and returns the first. */
  #compileAdjusted(nodes: readonly Expression[], count: number): number {
    const expressions = this.#expressions;
    const first = this.#steps.allocateSlots(Math.max(count, nodes.length));
    const last = nodes.at(-1);
    const isExpanded = last !== undefined && isMultiValued(last) && count > nodes.length;
    const singles = isExpanded ? nodes.slice(0, -1) : nodes;
    for (const [at, node] of singles.entries()) expressions.compileInto(node, first + at);
    const slot = first + singles.length;
    const missing = count - singles.length;
    if (isExpanded && last.kind === 'call') expressions.compileCall(last, { slot, count: missing });
    else {
      for (let at = 0; at < missing; at++) {
        const value = isExpanded ? computedOperand((frame) => frame.varargs[at]) : NIL;
        expressions.store(value, slot + at);
      }
    }
    this.#steps.freeSlot = first + count;
    return first;
  }

  #compileAssignment({ targets, values, line }: Assignment): void {
    const target = targets[0] as Assignable;
    const value = values[0] as Expression;
    if (target.kind === 'local' && !target.variable.isCaptured) {
      this.#expressions.compileInto(value, this.#steps.slotOf(target.variable));
      return;
    }
    const operands = this.#expressions.compileOperands([...targetOperands(target), value]);
    this.#assign(target, operands, line);
  }

  /** Evaluates all targets and values from left to right, and then assigns from right to left. */
  #compileMultipleAssignment({ targets, values, line }: Assignment): void {
    const expressions = this.#expressions;
    const parts = targets.map((target) => {
      return targetOperands(target).map((part) => expressions.copy(expressions.compile(part)));
    });
    const first = this.#compileAdjusted(values, targets.length);
    for (let at = targets.length - 1; at >= 0; at--) {
      const operands = [...(parts[at] as Operand[]), slotOperand(first + at)];
      this.#assign(targets[at] as Assignable, operands, line);
    }
  }

  /**
   * Compiles one assignment. `operands` are the compiled targetOperands() of the target, followed
   * by the value.
   */
  #assign(target: Assignable, operands: Operand[], line: number): void {
    const value = operands.pop() as Operand;
    if (target.kind === 'local') this.#assignLocal(target.variable, value);
    else if (target.kind === 'upvalue') {
      const { index } = target;
      this.#steps.add((next) => (frame) => {
        upvalueOf(frame, index).value = read(frame, value);
        return next;
      });
    } else {
      const parts = target.kind === 'global' ? [GLOBALS, constantOperand(target.name)] : operands;
      const [object, key] = parts as [Operand, Operand];
      this.#steps.add(assignIndexStep({ object, key, line }, value));
    }
  }

  #assignLocal(variable: Variable, value: Operand): void {
    const slot = this.#steps.slotOf(variable);
    if (!variable.isCaptured) {
      this.#expressions.store(value, slot);
      return;
    }
    this.#steps.add((next) => (frame) => {
      (frame.slots[slot] as Box).value = read(frame, value);
      return next;
    });
  }

  #compileConditional({ clauses, otherwise }: Conditional): void {
    const end = new Label();
    for (const { condition, body } of clauses) {
      const nextClause = new Label();
      this.#expressions.compileBranch(condition, false, nextClause);
      this.#compileBlock(body);
      this.#steps.jump(end);
      this.#steps.place(nextClause);
    }
    this.#compileBlock(otherwise);
    this.#steps.place(end);
  }

  #compileReturn(values: readonly Expression[]): void {
    const [only] = values;
    if (values.length === 1 && only?.kind === 'call') {
      this.#expressions.compileCall(only, { slot: 0, count: ALL_RESULTS }, tailCallStep);
      // Only a tail call of a native function reaches this step, with its results already in place.
      this.#steps.add(() => () => RETURNED);
      return;
    }
    const list = this.#expressions.compileList(values);
    this.#steps.add(() => returnStep(list));
  }

  #compileLoop(node: ConditionalLoop | ForLoop): void {
    const outerExit = this.#loopExit;
    this.#loopExit = new Label();
    if ('condition' in node) this.#compileConditionalLoop(node);
    else this.#compileForLoop(node);
    this.#steps.place(this.#loopExit);
    this.#loopExit = outerExit;
  }

  #compileConditionalLoop({ kind, condition, body, tokenCount }: ConditionalLoop): void {
    const start = this.#steps.place(new Label());
    if (kind === 'while') this.#expressions.compileBranch(condition, false, this.#loopExit);
    // The condition of `repeat` sees the locals of the body, so their slots stay allocated.
    for (const statement of body) this.#compileStatement(statement);
    if (kind === 'repeat') this.#expressions.compileBranch(condition, true, this.#loopExit);
    this.#steps.add(() => {
      const { step } = start;
      return () => {
        spend(BASE_COST + tokenCount);
        return step;
      };
    });
  }

  #compileForLoop({ kind, variables, values, body, line, tokenCount }: ForLoop): void {
    const steps = this.#steps;
    const isNumeric = kind === 'numeric-for';
    const firstSlot = this.#compileAdjusted(values, LOOP_STATE_SLOTS - 1);
    const cursorSlot = steps.allocateSlots();
    if (isNumeric) steps.add((next) => prepareRangeStep(firstSlot, line, next));
    else this.#expressions.store(NIL, cursorSlot);
    const advance = new Label();
    steps.jump(advance);
    const start = steps.place(new Label());
    this.#declare(variables, steps.allocateSlots(variables.length));
    this.#compileBlock(body);
    steps.place(advance);
    const cost = BASE_COST + tokenCount;
    const variableCount = variables.length;
    steps.add((exitStep) => {
      const layout = { firstSlot, variableCount, line, cost, bodyStep: start.step, exitStep };
      return isNumeric ? rangeStep(layout) : iteratorStep(layout);
    });
  }
}

/** Returns the expressions that are evaluated to find where an assignment stores its value. */
function targetOperands(target: Assignable): Expression[] {
  return target.kind === 'index' ? [target.object, target.key] : [];
}

/** Creates the Lua 5.0 table `arg`, which a variadic function gets if it does not use `...`. */
function newArgTable({ varargs }: Frame): LuaTable {
  allocate(OBJECT_BYTES.arrayItem * varargs.length);
  const table = LuaTable.fromArray([...varargs]);
  table.set('n', varargs.length);
  return table;
}
