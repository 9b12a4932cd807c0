// The commands that read and write keys, combined from the tables in this folder.

import type { Command } from './command.ts';
import { EXPIRY_COMMANDS } from './expiry.ts';
import { FIELD_EXPIRY_COMMANDS } from './field-expiry.ts';
import { HASH_COMMANDS } from './hashes.ts';
import { JSON_COMMANDS } from './json/json-commands.ts';
import { KEY_COMMANDS } from './keys/keys.ts';
import { OBJECT_COMMANDS } from './keys/object.ts';
import { SORT_COMMANDS } from './keys/sort.ts';
import { TRANSFER_COMMANDS } from './keys/transfer.ts';
import { LIST_POPS } from './list-pops.ts';
import { LIST_COMMANDS } from './lists.ts';
import { EVAL_COMMANDS } from './scripts/eval.ts';
import { SET_COMMANDS } from './sets.ts';
import { SORTED_SET_WAITS } from './sorted-sets/blocking-pops.ts';
import { GEO_COMMANDS } from './sorted-sets/geo.ts';
import { SORTED_SET_COMMANDS } from './sorted-sets/sorted-sets.ts';
import { GROUP_COMMANDS } from './streams/consumer-groups.ts';
import { STREAM_DELETIONS } from './streams/deletions.ts';
import { STREAM_INFO } from './streams/info.ts';
import { PENDING_COMMANDS } from './streams/pending-entries.ts';
import { PRODUCER_COMMANDS } from './streams/producers.ts';
import { STREAM_READS } from './streams/reads.ts';
import { STREAM_COMMANDS } from './streams/streams.ts';
import { BIT_COMMANDS } from './strings/bits.ts';
import { BOUNDED_COUNTER_COMMANDS } from './strings/bounded-counters.ts';
import { COMPARISON_COMMANDS } from './strings/compare-and-set.ts';
import { COUNTER_COMMANDS } from './strings/counters.ts';
import { HYPERLOGLOG_COMMANDS } from './strings/hyperloglog.ts';
import { MSETNX_COMMANDS } from './strings/msetnx.ts';
import { RANGE_COMMANDS } from './strings/ranges.ts';
import { STRING_COMMANDS } from './strings/strings.ts';
import { VALUE_COMMANDS } from './strings/variants.ts';

export const DATA_COMMANDS: readonly Command[] = [
  ...STRING_COMMANDS,
  ...MSETNX_COMMANDS,
  ...VALUE_COMMANDS,
  ...COMPARISON_COMMANDS,
  ...COUNTER_COMMANDS,
  ...BOUNDED_COUNTER_COMMANDS,
  ...RANGE_COMMANDS,
  ...BIT_COMMANDS,
  ...HASH_COMMANDS,
  ...FIELD_EXPIRY_COMMANDS,
  ...SET_COMMANDS,
  ...SORTED_SET_COMMANDS,
  ...LIST_COMMANDS,
  ...LIST_POPS,
  ...SORTED_SET_WAITS,
  ...STREAM_COMMANDS,
  ...STREAM_DELETIONS,
  ...PRODUCER_COMMANDS,
  ...STREAM_READS,
  ...GROUP_COMMANDS,
  ...PENDING_COMMANDS,
  ...STREAM_INFO,
  ...JSON_COMMANDS,
  ...HYPERLOGLOG_COMMANDS,
  ...GEO_COMMANDS,
  ...SORT_COMMANDS,
  ...KEY_COMMANDS,
  ...TRANSFER_COMMANDS,
  ...EXPIRY_COMMANDS,
  ...OBJECT_COMMANDS,
  ...EVAL_COMMANDS,
];
