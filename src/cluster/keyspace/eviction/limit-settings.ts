// The size limit of the Redis databases among the settings that CONFIG SET has changed.
//
// A usage reply carries these three settings as numbers, and releases up to 0.4.0 have stored them
// so, in the file `size-limit`. This file also converts to and from that form.

import {
  LIMIT_FIELDS,
  type LimitRegister,
} from '../../../dynamo/protocol/messages/usage-messages.ts';
import type { Register, SettingRegisters } from '../../../dynamo/protocol/setting-registers.ts';
import { EVICTION_POLICIES, type SizeLimit } from '../../../dynamo/protocol/size-limit.ts';

const NAMES = { bytes: 'maxmemory', policy: 'maxmemory-policy', samples: 'maxmemory-samples' };

export function isLimitSetting({ name }: Register): boolean {
  return Object.values(NAMES).includes(name);
}

/** Returns the configured limit, overridden by the settings. */
export function readLimit(settings: SettingRegisters, configured: SizeLimit): SizeLimit {
  const policy = settings.get(NAMES.policy)?.value;
  return {
    bytes: Number(settings.get(NAMES.bytes)?.value ?? configured.bytes),
    policy: EVICTION_POLICIES.find((each) => each === policy) ?? configured.policy,
    samples: Number(settings.get(NAMES.samples)?.value ?? configured.samples),
  };
}

export function listLimitRegisters(settings: SettingRegisters): LimitRegister[] {
  return LIMIT_FIELDS.flatMap((field) => {
    const register = settings.get(NAMES[field]);
    if (register === undefined) return [];
    const { timeMs, value } = register;
    if (field !== 'policy') return { field, value: Number(value), timeMs };
    // A later release may have set a policy that this release does not know.
    const index = (EVICTION_POLICIES as readonly string[]).indexOf(value);
    return index < 0 ? [] : { field, value: index, timeMs };
  });
}

export function fromLimitRegister({ field, value, timeMs }: LimitRegister): Register {
  const text = String(field === 'policy' ? EVICTION_POLICIES[value] : value);
  return { name: NAMES[field], value: text, timeMs };
}
