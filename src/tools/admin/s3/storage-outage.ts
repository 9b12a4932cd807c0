// The error for a failure of object storage, or of the source of its credentials, that may end by
// itself. This file does not load the AWS SDK, so every command can import it.

import { KvorumError } from '../../../base/errors.ts';

export class StorageOutage extends KvorumError {}

/** Whether a request with this HTTP status may succeed later. */
export function isBusyStatus(status: number): boolean {
  return status === 408 || status === 429 || (status >= 500 && status !== 501);
}
