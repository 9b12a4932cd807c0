// The registry of the calls between the servers of different nodes, and of the rare calls of the
// control plane. They travel in the messages `ask-server` and `server-says`:
//
//   request    u8 kind │ the request in the call's codec
//   response   the response in the call's codec
//
// A call gets its number here. Its PeerCall is declared beside its handler, because its types
// belong to a higher layer. node/server-link.ts sends the requests, and keeps one handler for each
// kind. The node that serves the client checks the user's rights, and its peers trust it.

import { ByteReader, ByteWriter } from '../../../base/bytes.ts';
import { hasCode } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Codec } from '../field-codec.ts';

/** A new call takes a number above 91, because earlier releases have used some of the gaps. */
export const CALL_KINDS = {
  'count-subscribers': 1,
  'list-subscriptions': 2,
  'watch-writes': 5,
  'report-writes': 6,
  'exchange-settings': 7,
  'kill-clients': 9,
  'unblock-client': 10,
  'has-revoked-commands': 11,
  'list-clients': 12,
  'find-scripts': 16,
  'forget-scripts': 17,
  'kill-scripts': 18,
  'load-script': 20,
  'fetch-message-part': 21,
  'acquire-lease': 22,
  'revoke-lease': 23,
  'release-lease': 24,
  'count-receivers': 25,
  reports: 30,
  'exchange-scaling': 41,
  'is-drained': 42,
  'is-empty': 45,
  'report-pending-slots': 46,
  'survey-keyspaces': 48,
  'advise-order': 52,
  'advise-leader': 53,
  machine: 70,
  'tracking-redirects': 71,
  'user-files': 72,
  monitors: 73,
  'exchange-sentinel-reports': 90,
  'is-alive': 91,
  'report-transfer': 95,
  'survey-disks': 96,
  'load-piece': 100,
  'load-step': 101,
  'confirm-messages': 111,
  'relay-call': 112,
  'deliver-batch': 113,
  'fetch-announcement': 114,
  'measure-read-lag': 115,
  'use-cursor': 120,
  'load-user-script': 150,
  'build-index': 127,
} as const;

export type CallName = keyof typeof CALL_KINDS;

/** An encoded request, which may be sent to any number of nodes. */
export interface PeerRequest<Response> {
  readonly bytes: Buffer;
  readonly call: { decodeResponse(bytes: Buffer): Response | undefined };
}

/** The buffers of the request are valid only until the handler returns. */
export type CallHandler<Request, Response> = (
  request: Request,
) => MaybePromise<[Response] extends [null] ? void : Response>;

export interface BroadcastOptions {
  /** The time limit. A node that goes down is not awaited beyond the default limit. */
  readonly budgetMs?: number;
  /** The node numbers of the recipients; by default all other live nodes. */
  readonly nodes?: readonly number[];
  /** Whether one of the nodes passes the idempotent request on; see Peers.requestThrough(). */
  readonly isRelayed?: boolean;
}

/** What the layers below node/server-link.ts need of it. */
export interface PeerCalls {
  handle<Request, Response>(
    call: PeerCall<Request, Response>,
    handler: NoInfer<CallHandler<Request, Response>>,
  ): void;
  broadcast<Response>(
    request: PeerRequest<Response>,
    options?: BroadcastOptions,
  ): Promise<readonly Response[]> | undefined;
}

export class PeerCall<Request, Response> {
  readonly name: CallName;
  readonly kind: number;
  readonly #request: Codec<Request>;
  readonly #response: Codec<Response>;

  constructor(name: CallName, codecs: { request: Codec<Request>; response: Codec<Response> }) {
    this.name = name;
    this.kind = CALL_KINDS[name];
    this.#request = codecs.request;
    this.#response = codecs.response;
  }

  encode(request: Request): PeerRequest<Response> {
    const w = new ByteWriter();
    w.u8(this.kind);
    this.#request.write(w, request);
    return { bytes: w.view(), call: this };
  }

  /** Throws BAD_BYTES. The buffers of the result are views of `bytes`. */
  decode(bytes: Buffer): Request {
    return this.#request.read(new ByteReader(bytes, 1));
  }

  encodeResponse(response: Response): Buffer {
    const w = new ByteWriter();
    this.#response.write(w, response);
    return w.view();
  }

  /** Returns undefined for a malformed response. The result does not refer to `bytes`. */
  decodeResponse(bytes: Buffer): Response | undefined {
    const r = new ByteReader(bytes);
    r.detachViews();
    try {
      return this.#response.read(r);
    } catch (error) {
      if (hasCode(error, 'BAD_BYTES')) return undefined;
      throw error;
    }
  }
}
