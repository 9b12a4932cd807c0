// The keys of a JSON command. A key stores the compact text of its document. A command parses that
// text, and a write stores the whole text again, both in steps.

import { KvorumError } from '../../../base/errors.ts';
import { Collection } from '../../../parts/datatypes/collection.ts';
import { JsonDocument } from '../../../parts/datatypes/json/document.ts';
import { parseJsonInSteps } from '../../../parts/datatypes/json/parser.ts';
import { PathBudget } from '../../../parts/datatypes/json/path-budget.ts';
import { printInSteps } from '../../../parts/datatypes/json/printer.ts';
import { type Json, JsonError } from '../../../parts/datatypes/json/value.ts';
import {
  readSingleValue,
  SINGLE_VALUE_BYTES_MAX,
  writeSingleValue,
} from '../../../parts/datatypes/single-value.ts';
import { mapInSteps, type Steps } from '../../../parts/datatypes/steps.ts';
import { type CollectionKeys, onLeader, throwReply } from '../access/collection-keys.ts';
import type { Call, Environment } from '../call.ts';
import type { Handler } from '../command.ts';
import type { EventName } from '../keyspace-events.ts';
import { error, type Reply } from '../replies/reply.ts';

export type DocumentHandler = (call: Call, documents: DocumentKeys) => Steps<Reply>;

/** In Redis this error of the JSON commands does not begin with WRONGTYPE. */
const WRONG_TYPE = 'Existing key has wrong Redis type';

/** Like onLeader(). A JsonError becomes the reply, and leaves all keys unchanged. */
export function onDocuments(handler: DocumentHandler): Handler {
  return onLeader(function* (call, keys): Steps<Reply> {
    try {
      return yield* handler(call, new DocumentKeys(keys, call.environment));
    } catch (thrown) {
      if (thrown instanceof JsonError) throwReply(error(thrown.message.replace(/[\r\n]/g, ' ')));
      throw thrown;
    }
  });
}

export function failMissingKey(): never {
  throw new JsonError("ERR could not perform this operation on a key that doesn't exist");
}

export class DocumentKeys {
  /** All paths of the command share it. */
  readonly budget = new PathBudget();
  readonly #keys: CollectionKeys;
  readonly #environment: Environment;

  constructor(keys: CollectionKeys, environment: Environment) {
    this.#keys = keys;
    this.#environment = environment;
  }

  /** Returns the stored text for reading. */
  readText(key: Buffer): Buffer | undefined {
    const collection = asDocument(this.#keys.readAny(key));
    return collection && readSingleValue(collection);
  }

  /** Like readText(), but takes a key of another type to be missing. */
  *readTextsOfDocuments(keys: readonly Buffer[]): Steps<(Buffer | undefined)[]> {
    const found = yield* mapInSteps(keys, (key) => this.#keys.readAny(key));
    // The pages of all documents are loaded together.
    for (const each of found) if (isDocument(each)) each.tree(0).prefetchRange(0, 1);
    return yield* mapInSteps(found, (each) => {
      return isDocument(each) ? readSingleValue(each) : undefined;
    });
  }

  *read(key: Buffer): Steps<JsonDocument | undefined> {
    const text = this.readText(key);
    return text && (yield* this.parse(text));
  }

  /** Whether a key that the command may write has a document. This does not load the document. */
  has(key: Buffer): boolean {
    return asDocument(this.#keys.updateAny(key)) !== undefined;
  }

  /** Returns a document that the command may change, and then pass to save(). */
  *update(key: Buffer): Steps<JsonDocument | undefined> {
    const collection = asDocument(this.#keys.updateAny(key));
    return collection && (yield* this.#open(parseJsonInSteps(readSingleValue(collection))));
  }

  /** Returns a document that the command must not change. */
  parse(text: Buffer): Steps<JsonDocument> {
    return this.#open(this.#environment.lastDocument.parse(text));
  }

  *#open(parsing: Steps<Json>): Steps<JsonDocument> {
    const root = yield* parsing;
    // Many small documents must not add up to one long step.
    yield;
    return new JsonDocument(root, this.budget);
  }

  /** Stores a document if it has changed. */
  *save(key: Buffer, document: JsonDocument, event: EventName): Steps<void> {
    if (document.isChanged) this.write(key, yield* printDocument(document.root), event);
  }

  /** Stores the result of printDocument(). The key keeps its expiry. */
  write(key: Buffer, text: Buffer, event: EventName): void {
    writeSingleValue(this.#keys.updateOrCreate(key, 'json'), text);
    this.#keys.publish(event, key);
  }

  delete(key: Buffer, event: EventName): void {
    this.#keys.delete(key);
    this.#keys.publish(event, key);
  }
}

/** Returns the text to store. Throws if the document is beyond a limit. */
export function printDocument(root: Json): Steps<Buffer> {
  return printInSteps(root, { isDocument: true, checkBytes: checkDocumentBytes });
}

export function checkDocumentBytes(bytes: number): void {
  if (bytes <= SINGLE_VALUE_BYTES_MAX) return;
  const why = `the document would be larger than ${SINGLE_VALUE_BYTES_MAX} bytes`;
  throw new KvorumError('VALUE_TOO_LARGE', why, 'Nothing was written. Split it into several keys.');
}

function isDocument(found: Collection | Buffer | undefined): found is Collection {
  return found instanceof Collection && found.type === 'json';
}

function asDocument(found: Collection | Buffer | undefined): Collection | undefined {
  if (found === undefined || isDocument(found)) return found;
  throw new JsonError(WRONG_TYPE);
}
