// Finds the appends of one step that can cross the link to another data center together. The
// followers there usually have the same position (raft/leader.ts), and so get equal requests.

import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type { AppendRequest } from '../../../dynamo/protocol/messages/log-messages.ts';
import type { Action, Send } from '../../raft/state.ts';
import type { AbridgedAppends } from './abridged-appends.ts';

/** One request for several followers of one data center. */
export interface SharedAppend {
  /** The request as it is transmitted, which may be abridged. */
  readonly request: AppendRequest;
  readonly sends: Send[];
}

export function isFarAppend(view: ClusterView, action: Action): action is Send {
  if (action.kind !== 'send' || action.request.kind !== 'log-append') return false;
  return view.dataCenterOf(action.to) !== view.dataCenterOf(view.self);
}

/** Groups the sends. Each follower gets its requests in the order of the log. */
export function shareAppends(
  view: ClusterView,
  appends: AbridgedAppends,
  sends: readonly Send[],
): SharedAppend[] {
  const shared: SharedAppend[] = [];
  for (const sent of sends) {
    const request = appends.abridge(sent.request as AppendRequest, sent.to);
    const mayJoin = ({ to }: Send) => {
      return to !== sent.to && view.dataCenterOf(to) === view.dataCenterOf(sent.to);
    };
    const same = shared.find((each) => each.sends.every(mayJoin) && isEqual(each.request, request));
    if (same === undefined) shared.push({ request, sends: [sent] });
    else same.sends.push(sent);
  }
  return shared.sort((one, other) => one.request.previous - other.request.previous);
}

/** Compares the fields in which the appends of one group and one step can differ. */
function isEqual(one: AppendRequest, other: AppendRequest): boolean {
  if (one.previous !== other.previous || one.maySkip !== other.maySkip) return false;
  if (one.committed !== other.committed || one.settled !== other.settled) return false;
  if (one.check !== other.check || one.entries.length !== other.entries.length) return false;
  return one.entries.every(({ omitted, position }, at) => {
    const entry = other.entries[at];
    return (
      entry?.position === position && (omitted === undefined) === (entry.omitted === undefined)
    );
  });
}
