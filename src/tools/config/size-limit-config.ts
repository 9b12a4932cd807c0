// Reads `maxmemory`, `maxmemory-policy` and `maxmemory-samples`, of the node or of one keyspace.

import { badOption } from '../../base/errors.ts';
import {
  EVICTION_POLICIES,
  NO_SIZE_LIMIT,
  parseRedisSize,
  SAMPLES_MAX,
  type SizeLimit,
} from '../../dynamo/protocol/size-limit.ts';
import { allOf } from './config-errors.ts';
import { byteSize, oneOf, type Setting, type Settings } from './node-setting.ts';

export const SIZE_LIMIT_SETTINGS = ['maxmemory', 'maxmemory-policy', 'maxmemory-samples'] as const;

/** Parses the size limit settings. Throws BAD_OPTION if they are invalid. */
export function parseSizeLimit(settings: Settings): SizeLimit {
  return allOf({
    bytes: () => parseBytes(settings.get('maxmemory')),
    policy: () => oneOf(settings, 'maxmemory-policy', EVICTION_POLICIES) ?? NO_SIZE_LIMIT.policy,
    samples: () => parseSamples(settings.get('maxmemory-samples')),
  });
}

/** Parses a size in any spelling that redis.conf or Kvorum's other size settings accept. */
function parseBytes(setting: Setting | undefined): number {
  if (setting === undefined) return NO_SIZE_LIMIT.bytes;
  return parseRedisSize(setting.value) ?? byteSize(setting, 0);
}

function parseSamples(setting: Setting | undefined): number {
  if (setting === undefined) return NO_SIZE_LIMIT.samples;
  const samples = /^\d+$/.test(setting.value) ? Number(setting.value) : 0;
  if (samples >= 1 && samples <= SAMPLES_MAX) return samples;
  const fix = `Give a whole number from 1 to ${SAMPLES_MAX}.`;
  throw badOption(`${setting.from} cannot be "${setting.value}"`, fix);
}
