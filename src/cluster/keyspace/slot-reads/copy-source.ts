// The replicas from which quorum-copies.ts reads: either their current data, which this file
// provides, or a snapshot of them (snapshot/snapshot-source.ts).

import { KvorumError } from '../../../base/errors.ts';
import { decodeObject } from '../../../dynamo/causality/object-format.ts';
import { EMPTY_OBJECT } from '../../../dynamo/causality/siblings.ts';
import type { StoredObject } from '../../../dynamo/causality/stored-object.ts';
import type { KeyAt, MemberIndex } from '../../../dynamo/protocol/addressing.ts';
import type { ClusterView } from '../../../dynamo/protocol/cluster-view.ts';
import type {
  CopiesReply,
  CopyRequest,
  Reply,
} from '../../../dynamo/protocol/messages/messages.ts';
import type { PeerResponse, SendRequest } from '../../../dynamo/protocol/peers.ts';
import { type Placement, SlotSurvey, type SurveyedSlots } from './slot-survey.ts';

export type CopyRange = Omit<CopyRequest, 'kind'>;

/** The reads reject with NO_ANSWER, or with the error of the member. */
export interface CopySource {
  readonly placement: Placement;
  /** Returns the time that decides what has expired. */
  wallMs(): number;
  survey(slots: SurveyedSlots): Promise<SlotSurvey>;
  scan(member: MemberIndex, range: CopyRange): Promise<CopiesReply>;
  /** For an absent key, the result has the versions that the member has purged. */
  read(member: MemberIndex, at: KeyAt): Promise<StoredObject>;
}

/** See SurveyInput.participants for `listParticipants`. */
export function createLiveSource(
  view: ClusterView,
  sendRequest: SendRequest,
  listParticipants?: () => readonly MemberIndex[],
): CopySource {
  return {
    placement: view,
    wallMs: () => view.wallMs(),
    survey: (slots) => SlotSurvey.of(view, sendRequest, slots, listParticipants?.()),
    async scan(member, range) {
      return expectReply(await sendRequest(member, { kind: 'copy-slots', ...range }), 'copies');
    },
    async read(member, at) {
      const response = await sendRequest(member, { ...at, kind: 'read-object' });
      if (response.kind !== 'object') throw noResponseError();
      return response.object === undefined ? EMPTY_OBJECT : decodeObject(response.object);
    },
  };
}

/** Returns the response if it has this kind. Throws the member's error, or NO_ANSWER. */
export function expectReply<Kind extends Reply['kind']>(
  response: PeerResponse,
  kind: Kind,
): Extract<Reply, { kind: Kind }> {
  if (response.kind === 'refused') throw new KvorumError(response.code, response.why, response.fix);
  if (response.kind !== kind) throw noResponseError();
  return response as Extract<Reply, { kind: Kind }>;
}

export function noResponseError(): KvorumError {
  const fix = 'Try again; "kvorum status" shows which nodes are down or slow.';
  return new KvorumError('NO_ANSWER', 'a replica did not respond in time', fix);
}
