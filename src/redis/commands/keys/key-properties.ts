// The commands that return one property of one key. Their handlers and the fast path of a
// connection both take the replies from this table.

import { redisNameOf } from '../../../base/data-types.ts';
import type { GetOutcome, LiveValue } from '../../../dynamo/protocol/request.ts';
import { typeOfValue } from '../../../parts/datatypes/envelope.ts';
import { KeyAccess, readErrorReply, WITHOUT_BYTES } from '../access/key-access.ts';
import type { Call } from '../call.ts';
import { readFailedReply } from '../replies/error-replies.ts';
import { type Reply, simple } from '../replies/reply.ts';

/** What a property may depend on. The bytes of a string need not have been read. */
interface FoundValue extends Pick<LiveValue, 'excerpt' | 'expiresAt' | 'isCollection'> {
  readonly value: { readonly length: number };
}

/** The parts of a call that tell the time. */
export interface TimeSource {
  readonly keys: Pick<Call['keys'], 'nowMs'>;
  readonly environment: Pick<Call['environment'], 'timeLeadMs'>;
}

export interface KeyProperty {
  /** The reply for a key that does not exist. */
  readonly missing: Reply;
  /** Whether the command fails like GET on a collection or on siblings that were not merged. */
  readonly needsString?: true;
  of(found: FoundValue, time: TimeSource): Reply;
}

const NO_KEY = -2;
const NO_EXPIRY = -1;
const STRING_TYPE = simple('string');

function expiryProperty(unitMs: number, since: 'now' | 'epoch'): KeyProperty {
  return {
    missing: NO_KEY,
    of({ expiresAt }, { environment, keys }) {
      if (expiresAt === 0) return NO_EXPIRY;
      const ms = Math.max(
        0,
        expiresAt - (since === 'epoch' ? environment.timeLeadMs : keys.nowMs()),
      );
      return unitMs === 1 ? ms : Math.floor((ms + unitMs / 2) / unitMs);
    },
  };
}

export const KEY_PROPERTIES = {
  exists: { missing: 0, of: () => 1 },
  type: {
    missing: simple('none'),
    of: (found) =>
      found.isCollection ? simple(redisNameOf(typeOfValue(found as LiveValue))) : STRING_TYPE,
  },
  strlen: { missing: 0, needsString: true, of: ({ excerpt, value }) => (excerpt ?? value).length },
  ttl: expiryProperty(1000, 'now'),
  pttl: expiryProperty(1, 'now'),
  expiretime: expiryProperty(1000, 'epoch'),
  pexpiretime: expiryProperty(1, 'epoch'),
} satisfies Record<string, KeyProperty>;

export type PropertyName = keyof typeof KEY_PROPERTIES;
export const PROPERTY_NAMES = Object.keys(KEY_PROPERTIES) as readonly PropertyName[];

export function propertyReply(property: KeyProperty, outcome: GetOutcome, time: TimeSource): Reply {
  if (outcome.kind === 'no-answer') return readFailedReply(outcome);
  if (outcome.kind === 'missing') return property.missing;
  const refusal = property.needsString && readErrorReply(outcome);
  return refusal ?? property.of(outcome.values[0] as LiveValue, time);
}

/** Runs a command that returns a property of the key in its first argument. */
export function readProperty(call: Call, name: PropertyName) {
  const toReply = (outcome: GetOutcome) => propertyReply(KEY_PROPERTIES[name], outcome, call);
  return new KeyAccess(call).readThen(call.args[1] as Buffer, toReply, WITHOUT_BYTES);
}
