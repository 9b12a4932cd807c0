// What the members report of their logs so that a query can choose a consistent cut, and the cut
// itself. The messages of the change feed carry both (feed-messages.ts).

import { FLAG, list, optional, record, TEXT, VARINT } from '../field-codec.ts';
import { GROUP, GROUP_FIELDS, type GroupId } from '../group-id.ts';
import type { TransactionId } from './commit-messages.ts';

/** The end of an entry in the log of a group. A group that a list omits is at position 0. */
export interface GroupPosition extends GroupId {
  readonly position: number;
}

/** What the log of one group has of a transaction across groups. */
export interface LoggedTransaction {
  readonly id: TransactionId;
  /** The other groups that its records name. */
  readonly others: readonly GroupId[];
  /** The position of the first entry with its intent or its decision. */
  readonly opened: number;
  /** If an entry has committed it, the position of the entry before that entry. */
  readonly committedAfter: number | undefined;
}

/** The end of a member's log at the arrival of a request. */
export interface LogSample extends GroupPosition {
  /** The transactions that have had an open record after the requested position. */
  readonly transactions: readonly LoggedTransaction[];
  /** False if the member does not remember all these transactions. */
  readonly isComplete: boolean;
}

/** The writes of a group that belong to a cut: the entries up to a position, and some intents. */
export interface GroupCut extends GroupPosition {
  /** The transactions whose writes belong to the cut, although they follow the position. */
  readonly included: readonly TransactionId[];
}

const POSITION_FIELDS = { ...GROUP_FIELDS, position: VARINT };

const TRANSACTION = record<LoggedTransaction>({
  id: TEXT,
  others: list(GROUP),
  opened: VARINT,
  committedAfter: optional(VARINT),
});

export const GROUP_POSITION = record<GroupPosition>(POSITION_FIELDS);

export const LOG_SAMPLE = record<LogSample>({
  ...POSITION_FIELDS,
  transactions: list(TRANSACTION),
  isComplete: FLAG,
});

export const GROUP_CUT = record<GroupCut>({ ...POSITION_FIELDS, included: list(TEXT) });
