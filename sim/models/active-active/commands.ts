// Turns the commands of the model into the requests that Redis' handlers make, and reads a value.

import type { KeyspaceNumber } from '../../../src/base/ids.ts';
import type { ElementChange } from '../../../src/base/write-effect.ts';
import { newestLive } from '../../../src/dynamo/causality/siblings.ts';
import type { Sibling, StoredObject } from '../../../src/dynamo/causality/stored-object.ts';
import { needsLog } from '../../../src/dynamo/crdt/active-write.ts';
import { decide } from '../../../src/dynamo/objects/change.ts';
import type { DecidedWrite } from '../../../src/dynamo/objects/next-object.ts';
import {
  ACTIVE_ACTIVE,
  DEFAULT_KEYSPACE,
  type Keyspace,
} from '../../../src/dynamo/protocol/keyspace.ts';
import type { Change } from '../../../src/dynamo/protocol/request.ts';
import {
  elementsOf,
  mergeableTypeOf,
  valueOfElements,
} from '../../../src/parts/datatypes/elements.ts';
import {
  type CollectionType,
  type Command,
  type KeyValue,
  storedValueOf,
} from './specification.ts';

export const KEYSPACE: Keyspace = { ...DEFAULT_KEYSPACE, ...ACTIVE_ACTIVE };

const KEY = { keyspace: 0 as KeyspaceNumber, key: Buffer.from('key') };

export function readValue(object: StoredObject, nowMs: number): KeyValue | undefined {
  const sibling = newestLive(object, nowMs);
  return sibling && valueOfSibling(sibling);
}

export function valueOfSibling(sibling: Sibling): KeyValue {
  const { expiresAt, isCollection, value } = sibling;
  const common = { expiresAt, isLogged: needsLog(sibling) };
  if (!isCollection) return { ...common, type: 'string', elements: { '': String(value) } };
  const pairs = elementsOf(value).map((each) => [String(each.name), String(each.value)]);
  return { ...common, type: mergeableTypeOf(value)!, elements: Object.fromEntries(pairs) };
}

/** Returns undefined if the command fails or changes nothing. */
export function decideCommand(
  known: StoredObject,
  command: Command,
  nowMs: number,
): DecidedWrite | undefined {
  const change = changeOf(command, readValue(known, nowMs));
  if (change === undefined) return undefined;
  const decision = decide(KEYSPACE, known, { ...KEY, change }, nowMs);
  if (decision.kind !== 'write') return undefined;
  return { ...decision, isCollection: change.kind === 'put' ? change.isCollection : undefined };
}

function changeOf(command: Command, found: KeyValue | undefined): Change | undefined {
  switch (command.kind) {
    case 'set':
      return { kind: 'put', value: Buffer.from(command.value), expiresAt: command.expiresAt };
    case 'store': {
      const { names, type } = command;
      const value = headOf(
        type,
        Object.fromEntries(names.map((name) => [name, storedValueOf(type)])),
      );
      return { kind: 'put', value, expiresAt: 0, isCollection: true };
    }
    case 'delete':
    case 'expire':
      return command;
    default:
      return found === undefined || found.type === command.type
        ? editOf(command, found?.elements ?? {})
        : undefined;
  }
}

function editOf(
  command: Extract<Command, { name: string }>,
  before: Record<string, string>,
): Change | undefined {
  const { name, type } = command;
  const { [name]: old, ...elements } = before;
  if (command.kind === 'add' && type === 'string') {
    const isInteger = Number.isInteger(command.amount);
    return {
      kind: 'edit',
      name: isInteger ? 'add' : 'add-float',
      words: [Buffer.from(String(command.amount))],
    };
  }
  let reported: ElementChange['kind'] = 'written';
  if (command.kind === 'write') elements[name] = command.value;
  else if (command.kind === 'remove') {
    if (old === undefined) return undefined;
    reported = 'removed';
  } else {
    if (Number.isNaN(Number(old ?? 0))) return undefined;
    elements[name] = String(Number(old ?? 0) + command.amount);
    reported = 'incremented';
  }
  // A pop does not report what it removes.
  const isPop = reported === 'removed' && name === 'a';
  const changes = {
    isCleared: false,
    elements: isPop ? [] : [{ kind: reported, name: Buffer.from(name) }],
  };
  if (Object.keys(elements).length === 0) return { kind: 'delete', changes };
  const value = headOf(type as CollectionType, elements);
  return { kind: 'put', value, expiresAt: 'keep', isCollection: true, changes };
}

function headOf(type: CollectionType, elements: KeyValue['elements']): Buffer {
  const list = Object.entries(elements).map(([name, value]) => {
    return { name: Buffer.from(name), value: Buffer.from(value) };
  });
  return valueOfElements(type, list);
}
