// Distinguishes errors returned by a node from errors of the command itself.

import { KvorumError } from '../../base/errors.ts';

/** An error that a node returned in a response, as opposed to a missing response. */
export class NodeError extends KvorumError {}
