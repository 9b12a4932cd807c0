// Compiles expressions. An expression without calls becomes a tree of closures. A call must be a
// step of its own, so the operands that Lua evaluates before it are first saved in slots.

import {
  ALL_RESULTS,
  type CallSite,
  Closure,
  type Frame,
  type Origin,
  type Prototype,
  type Step,
} from '../runtime/functions.ts';
import { allocate, OBJECT_BYTES, spend } from '../runtime/meter.ts';
import { LuaTable } from '../runtime/table.ts';
import { allResults, type Box, isTruthy, type LuaValue, type Values } from '../runtime/values.ts';
import type {
  Call,
  Chain,
  Constructor,
  Expression,
  Field,
  FunctionDefinition,
  Logical,
  Variable,
} from '../syntax/syntax-tree.ts';
import { callStep } from './control-steps.ts';
import {
  computedOperand,
  constantOperand,
  type Operand,
  type OperandList,
  read,
  readEach,
  slotOperand,
} from './operand.ts';
import {
  arithmeticClosure,
  comparisonClosure,
  concatClosure,
  logicalClosure,
  unaryClosure,
} from './operator-closures.ts';
import { Label, type StepList } from './step-list.ts';
import {
  type CompiledField,
  GLOBALS,
  indexClosure,
  initialSize,
  storeField,
} from './table-closures.ts';

/**
 * Maximum height of a closure tree. Deeper expressions are split into steps, which bounds the use
 * of the JavaScript stack.
 */
const TREE_HEIGHT_MAX = 12;
const WORK_PER_NODE = 200;

type CallStepFactory = (site: CallSite, callee: Operand, args: OperandList) => Step;

export class ExpressionCompiler {
  readonly #steps: StepList;
  readonly #newPrototype: (definition: FunctionDefinition) => Prototype;
  /** Maps each chain expression that is being compiled to the value of its previous link. */
  readonly #chainValues = new Map<Chain, Operand>();

  constructor(steps: StepList, newPrototype: (definition: FunctionDefinition) => Prototype) {
    this.#steps = steps;
    this.#newPrototype = newPrototype;
  }

  /** Adds the steps that an expression needs. The result must be read by the very next step. */
  compile(node: Expression): Operand {
    spend(WORK_PER_NODE);
    switch (node.kind) {
      case 'constant':
        return constantOperand(node.value);
      case 'vararg':
        return computedOperand((frame) => frame.varargs[0]);
      case 'local':
        return this.#compileLocal(node.variable);
      case 'upvalue': {
        const { index, name } = node;
        const origin: Origin = { kind: 'upvalue', name };
        return computedOperand((frame) => upvalueOf(frame, index).value, origin);
      }
      case 'global': {
        const { name, line } = node;
        const origin: Origin = { kind: 'global', name };
        return computedOperand(indexClosure(GLOBALS, constantOperand(name), line), origin);
      }
      case 'index': {
        const [object, key] = this.#compilePair(node.object, node.key);
        const name = typeof key.constant === 'string' ? key.constant : '?';
        return computedOperand(indexClosure(object, key, node.line), { kind: 'field', name });
      }
      case 'arithmetic':
        return computedOperand(
          arithmeticClosure(node, ...this.#compilePair(node.left, node.right)),
        );
      case 'comparison':
        return computedOperand(
          comparisonClosure(node, ...this.#compilePair(node.left, node.right)),
        );
      case 'unary': {
        const [operand] = this.compileEach([node.operand]) as [Operand];
        return computedOperand(unaryClosure(node.operator, operand, node.line));
      }
      case 'concat':
        return computedOperand(concatClosure(this.compileEach(node.parts), node.line));
      case 'parentheses':
        return this.compile(node.inner);
      case 'logical':
        return this.#compileLogical(node);
      case 'function':
        return this.#compileClosure(node.definition);
      case 'table':
        return this.#compileConstructor(node);
      case 'chain':
        return this.#compileChain(node);
      case 'call': {
        const slot = this.#steps.allocateSlots();
        this.compileInto(node, slot);
        return slotOperand(slot);
      }
    }
  }

  /** Adds the steps that store the value of an expression in a slot. */
  compileInto(node: Expression, slot: number): void {
    const { freeSlot } = this.#steps;
    if (node.kind === 'call') this.compileCall(node, { slot, count: 1 });
    else this.store(this.compile(node), slot);
    this.#steps.freeSlot = freeSlot;
  }

  store(operand: Operand, slot: number): void {
    const { evaluate } = operand;
    this.#steps.add((next) => {
      if (evaluate !== undefined) {
        return (frame) => {
          frame.slots[slot] = evaluate(frame);
          return next;
        };
      }
      return (frame) => {
        frame.slots[slot] = read(frame, operand);
        return next;
      };
    });
  }

  /** Evaluates an operand here, and returns an operand that later steps can read. */
  save(operand: Operand): Operand {
    return operand.evaluate === undefined ? operand : this.copy(operand);
  }

  copy(operand: Operand): Operand {
    const slot = this.#steps.allocateSlots();
    this.store(operand, slot);
    return slotOperand(slot, operand.origin);
  }

  /** Compiles expressions that are evaluated from left to right, each to one value. */
  compileEach(nodes: readonly Expression[], areStepsAfter = false): Operand[] {
    const lastSaved = areStepsAfter ? nodes.length : nodes.findLastIndex(needsSteps);
    return nodes.map((node, at) => {
      const operand = this.compile(node);
      return at <= lastSaved ? this.save(operand) : operand;
    });
  }

  /** Like compileEach(), but an operator reads a local variable only when it is applied. */
  compileOperands(nodes: readonly Expression[]): Operand[] {
    const lastSaved = nodes.findLastIndex(needsSteps);
    return nodes.map((node, at) => {
      const operand = this.compile(node);
      return at <= lastSaved && operand.origin?.kind !== 'local' ? this.save(operand) : operand;
    });
  }

  #compilePair(left: Expression, right: Expression): [Operand, Operand] {
    return this.compileOperands([left, right]) as [Operand, Operand];
  }

  /** Compiles a list in which a final call or `...` gives all its values. */
  compileList(nodes: readonly Expression[]): OperandList {
    const last = nodes.at(-1);
    if (last === undefined || !isMultiValued(last)) {
      return { fixed: this.compileEach(nodes), rest: undefined };
    }
    const fixed = this.compileEach(nodes.slice(0, -1), last.kind === 'call');
    return { fixed, rest: this.#compileAllValues(last) };
  }

  #compileAllValues(node: Expression): (frame: Frame) => Values {
    if (node.kind !== 'call') return readVarargs;
    this.compileCall(node, { slot: 0, count: ALL_RESULTS });
    return takeResults;
  }

  compileCall(
    node: Call,
    results: { readonly slot: number; readonly count: number },
    newStep: CallStepFactory = callStep,
  ): void {
    const { line, method } = node;
    const { freeSlot } = this.#steps;
    let callee = this.compile(node.callee);
    let self: Operand | undefined;
    if (method !== undefined) {
      self = this.save(callee);
      const lookUp = indexClosure(self, constantOperand(method.name), method.line);
      callee = computedOperand(lookUp, { kind: 'method', name: method.name });
    }
    if (node.args.some(needsSteps)) callee = this.save(callee);
    const { fixed, rest } = this.compileList(node.args);
    const args = { fixed: self === undefined ? fixed : [self, ...fixed], rest };
    const { origin } = callee;
    const { slot: resultSlot, count: resultCount } = results;
    this.#steps.add((nextStep) => {
      return newStep({ line, origin, resultSlot, resultCount, nextStep }, callee, args);
    });
    this.#steps.freeSlot = freeSlot;
  }

  /** Adds steps that continue at `target` if the truth of an expression equals `when`. */
  compileBranch(node: Expression, when: boolean, target: Label): void {
    if (node.kind === 'parentheses') this.compileBranch(node.inner, when, target);
    else if (node.kind === 'unary' && node.operator === 'not') {
      this.compileBranch(node.operand, !when, target);
    } else if (node.kind === 'logical') {
      const decidesAt = node.operator === 'or';
      const end = new Label();
      this.compileBranch(node.left, decidesAt, decidesAt === when ? target : end);
      this.compileBranch(node.right, when, target);
      this.#steps.place(end);
    } else {
      const { freeSlot } = this.#steps;
      this.#addBranch(this.compile(node), when, target);
      this.#steps.freeSlot = freeSlot;
    }
  }

  #addBranch(condition: Operand, when: boolean, target: Label): void {
    this.#steps.add((next) => {
      const ifTrue = when ? target.step : next;
      const ifFalse = when ? next : target.step;
      return (frame) => (isTruthy(read(frame, condition)) ? ifTrue : ifFalse);
    });
  }

  #compileLocal(variable: Variable): Operand {
    const slot = this.#steps.slotOf(variable);
    const origin: Origin = { kind: 'local', name: variable.name };
    if (!variable.isCaptured) return slotOperand(slot, origin);
    return computedOperand((frame) => (frame.slots[slot] as Box).value, origin);
  }

  #compileLogical(node: Logical): Operand {
    const { operator, left, right } = node;
    if (!needsSteps(node)) {
      return computedOperand(logicalClosure(operator, this.compile(left), this.compile(right)));
    }
    const result = slotOperand(this.#steps.allocateSlots());
    const end = new Label();
    this.compileInto(left, result.slot);
    this.#addBranch(result, operator === 'or', end);
    this.compileInto(right, result.slot);
    this.#steps.place(end);
    return result;
  }

  #compileChain(chain: Chain): Operand {
    const previous = this.#chainValues.get(chain);
    if (previous !== undefined) return previous;
    const slot = this.#steps.allocateSlots();
    for (const link of chain.links) {
      const operand = this.compile(link);
      this.store(operand, slot);
      this.#steps.freeSlot = slot + 1;
      this.#chainValues.set(chain, slotOperand(slot, operand.origin));
    }
    return this.#chainValues.get(chain) as Operand;
  }

  #compileClosure(definition: FunctionDefinition): Operand {
    const prototype = this.#newPrototype(definition);
    // Each capture source is a slot of this function, or the bitwise complement of the index of one
    // of its upvalues.
    const sources = definition.captures.map((source) => {
      return typeof source === 'number' ? ~source : this.#steps.slotOf(source);
    });
    return computedOperand((frame) => {
      allocate(OBJECT_BYTES.function + OBJECT_BYTES.upvalue * sources.length);
      const upvalues = new Array<Box>(sources.length);
      for (let at = 0; at < sources.length; at++) {
        const source = sources[at] as number;
        upvalues[at] = source < 0 ? upvalueOf(frame, ~source) : (frame.slots[source] as Box);
      }
      return new Closure(prototype, upvalues);
    });
  }

  #compileConstructor(node: Constructor): Operand {
    const last = node.fields.at(-1);
    const tail = last?.key === undefined && last && isMultiValued(last.value) ? last : undefined;
    const fields = tail === undefined ? node.fields : node.fields.slice(0, -1);
    const itemCount = fields.filter(({ key }) => key === undefined).length;
    const arraySize = initialSize(itemCount);
    const hashSize = initialSize(fields.length - itemCount);
    if (tail === undefined && hashSize === 0) {
      const items = this.compileEach(fields.map(({ value }) => value));
      return computedOperand((frame) => LuaTable.fromArray(readEach(frame, items), arraySize));
    }
    let itemsBefore = 0;
    const compileField = ({ key, value, line }: Field): CompiledField => {
      const operands = this.compileOperands(key === undefined ? [value] : [key, value]);
      const field = { value: operands.pop() as Operand, key: operands.pop(), line, itemsBefore };
      if (key === undefined) itemsBefore++;
      return field;
    };
    if (!needsSteps(node)) {
      const compiled = fields.map(compileField);
      return computedOperand((frame) => {
        const table = new LuaTable(arraySize, hashSize);
        for (const field of compiled) storeField(frame, table, field);
        if (tail !== undefined) table.setItems(itemCount + 1, frame.varargs);
        return table;
      });
    }
    const result = this.copy(computedOperand(() => new LuaTable(arraySize, hashSize)));
    for (const field of fields) {
      const compiled = compileField(field);
      this.#addTableStep(result.slot, (frame, table) => storeField(frame, table, compiled));
    }
    if (tail !== undefined) {
      const rest = this.#compileAllValues(tail.value);
      this.#addTableStep(result.slot, (frame, table) => table.setItems(itemCount + 1, rest(frame)));
    }
    return result;
  }

  /** Adds a step that fills the table in `slot`, and frees the slots above it. */
  #addTableStep(slot: number, fill: (frame: Frame, table: LuaTable) => void): void {
    this.#steps.add((next) => (frame) => {
      fill(frame, frame.slots[slot] as LuaTable);
      return next;
    });
    this.#steps.freeSlot = slot + 1;
  }
}

function needsSteps(node: Expression): boolean {
  return node.height > TREE_HEIGHT_MAX;
}

export function isMultiValued({ kind }: Expression): boolean {
  return kind === 'call' || kind === 'vararg';
}

export function upvalueOf(frame: Frame, index: number): Box {
  return (frame.closure as Closure).upvalues[index] as Box;
}

function readVarargs({ varargs }: Frame): Values {
  spend(4 * varargs.length);
  return varargs;
}

function takeResults(frame: Frame): readonly LuaValue[] {
  const values = allResults(frame.results);
  frame.results = undefined;
  spend(4 * values.length);
  return values;
}
