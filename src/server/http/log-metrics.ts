// The metrics of the replicated log.

import { counter, gauge, labelled, type MetricRow, ofNode } from './metric-row.ts';

export const LOG_ROWS: readonly MetricRow[] = [
  gauge(
    'kvorum_groups_led',
    'Replica groups that this node leads.',
    ofNode((node) => node.groupsLed),
  ),
  counter(
    'kvorum_leader_elections_total',
    'Elections that this node has won.',
    ofNode((node) => node.log.electionsWon),
  ),
  counter(
    'kvorum_leader_commands_total',
    'Commands, transactions and scripts that this node has executed as a leader.',
    ofNode((node) => node.log.commands),
  ),
  counter(
    'kvorum_leader_turns_total',
    'Batches in which this node has executed them.',
    ofNode((node) => node.log.turns),
  ),
  counter(
    'kvorum_leader_reruns_total',
    'Times that a batch ran again, because a key was on disk or a follower had a newer value.',
    (_, node) => (node === undefined ? [] : labelled('reason', node.log.reruns)),
  ),
  counter(
    'kvorum_direct_commands_total',
    'Single-key commands that ran without a leader, because no majority was available.',
    ofNode((node) => node.log.direct),
  ),
];
