// An error that a node has answered, as opposed to an error of the command itself.

import { KvorumError } from '../base/errors.ts';

/** An error that a node returned in a response, as opposed to a missing response. */
export class NodeRefusal extends KvorumError {}
