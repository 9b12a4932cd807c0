// The error for a setting or flag with an invalid value.

import { KvorumError } from '../base/errors.ts';

export function badOption(message: string, fix: string, cause?: unknown): KvorumError {
  return new KvorumError('BAD_OPTION', message, fix, cause);
}
