// An error that a node has answered, as opposed to an error of the command itself.

import { KvorumError } from '../base/errors.ts';

/** An error that a node answered, as opposed to a node that did not answer. */
export class NodeRefusal extends KvorumError {}
