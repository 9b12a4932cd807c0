// Adapts collections to a target that lacks a feature of later Redis releases. The elements are
// kept, and the caller learns which detail is lost.

import {
  type CollectionType,
  forSingleValues,
  isSingleValueType,
  SINGLE_VALUE_TRAITS,
} from '../../../../base/data-types.ts';
import { hasCode } from '../../../../base/errors.ts';
import {
  type CollectionPart,
  expiryOf,
  fieldPart,
  isLivePart,
  isProducerPart,
} from '../../../../parts/datatypes/collection-part.ts';
import { isUnknownCommand } from '../../../client/failure.ts';
import { prepareParts, type ReadyCollection } from './collection-writer.ts';
import type { ImportTarget } from './import-target.ts';

interface Feature {
  /** A target has the feature if it knows this command. */
  readonly command: string;
  readonly loss: string;
  isUsedBy(part: CollectionPart): boolean;
  /** Returns what remains of a part without the feature. */
  removeFrom(part: CollectionPart, nowMs: number): CollectionPart[];
}

const FEATURES: Readonly<Record<CollectionType, Feature | undefined>> = {
  hash: {
    command: 'HPEXPIREAT',
    loss: 'expiries of hash fields (with --skip-unsupported, the fields never expire)',
    isUsedBy: (part) => expiryOf(part) !== undefined,
    removeFrom: (part, nowMs) =>
      part.kind === 'field' && isLivePart(part, nowMs) ? [fieldPart(part.field, part.value)] : [],
  },
  set: undefined,
  zset: undefined,
  list: undefined,
  stream: {
    command: 'XIDMPRECORD',
    loss: 'idempotent producers (with --skip-unsupported, the stream lacks them)',
    isUsedBy: isProducerPart,
    removeFrom: (part) => (isProducerPart(part) ? [] : [part]),
  },
  ...forSingleValues(() => undefined),
};

interface Adapted {
  /** Undefined if all its elements have expired. */
  readonly collection: ReadyCollection | undefined;
  readonly loss?: string | undefined;
}

export class TargetFeatures {
  readonly #target: ImportTarget;
  readonly #isKnownByCommand = new Map<string, Promise<boolean>>();

  constructor(target: ImportTarget) {
    this.#target = target;
  }

  /** Returns why the target cannot store any value of this type, or undefined if it can. */
  async findObstacle(type: CollectionType): Promise<string | undefined> {
    if (!isSingleValueType(type)) return undefined;
    const [command] = SINGLE_VALUE_TRAITS[type].writeCommand;
    if (await this.#isKnown(command)) return undefined;
    return `key of the type ${type}, for a target without ${command}`;
  }

  /** Whether the target can store every collection of this type. */
  async supportsFully(type: CollectionType): Promise<boolean> {
    const feature = FEATURES[type];
    return feature === undefined || (await this.#isKnown(feature.command));
  }

  async adapt(collection: ReadyCollection): Promise<Adapted> {
    const feature = FEATURES[collection.type];
    if (feature === undefined || (await this.#isKnown(feature.command))) return { collection };
    const allParts = () => Iterator.from(collection.parts());
    if (!allParts().some(feature.isUsedBy)) return { collection };
    const nowMs = Date.now();
    const keptParts = () => allParts().flatMap((part) => feature.removeFrom(part, nowMs));
    if (keptParts().next().done) return { collection: undefined };
    const hasLoss = allParts().some((part) => feature.isUsedBy(part) && isLivePart(part, nowMs));
    const loss = hasLoss ? feature.loss : undefined;
    return { collection: prepareParts(collection, keptParts), loss };
  }

  #isKnown(command: string): Promise<boolean> {
    return this.#isKnownByCommand.getOrInsertComputed(command, () => this.#probe(command));
  }

  /** Unlike COMMAND INFO, a call without arguments needs no right. Its error tells the answer. */
  async #probe(command: string): Promise<boolean> {
    try {
      await this.#target.sendToAny({ words: [command], isRead: true });
      return true;
    } catch (error) {
      if (!hasCode(error, 'BAD_OPTION') && !hasCode(error, 'NOT_PERMITTED')) throw error;
      return !isUnknownCommand(error);
    }
  }
}
