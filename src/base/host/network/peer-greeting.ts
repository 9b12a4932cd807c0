// The handshake between two nodes on a new connection. Without a cluster secret, each node sends
// its address in a preamble, and the caller continues without waiting:
//
//   caller   preamble, frames …
//   answerer preamble
//
// A node that has a secret sets a flag in its preamble (frame-stream.ts). If both nodes have a
// secret, they authenticate each other before any other frame, which takes two round trips:
//
//   caller   preamble                     proof                            frames …
//   answerer          preamble, challenge        proof
//
//   challenge   32 random bytes of the answerer
//   proof       of the caller: 32 random bytes of its own | its HMAC; of the answerer: its HMAC
//   HMAC        SHA-256 under the secret, of: text "kvorum caller" or "kvorum answerer"
//               | both random numbers, that of the answerer first | text address of the caller
//               | text address of the answerer | bytes channel
//
// The secret itself is never sent, and a recorded handshake cannot be replayed because both sides
// contribute a nonce. `channel` is the TLS channel binding (RFC 9266), or empty without TLS. A man
// in the middle of an encrypted connection therefore cannot relay the proofs, and nodes that share
// a secret need not verify certificates.

import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { ByteWriter } from '../../bytes.ts';
import { KvorumError } from '../../errors.ts';
import type { Address } from '../../ids.ts';
import { frameOf, preambleOf, readPreamble } from './frame-stream.ts';

const NONCE_BYTES = 32;
const HMAC_BYTES = 32;

export interface GreetingOptions {
  readonly socket: Socket;
  readonly send: (bytes: Buffer) => void;
  /** The address of this node. */
  readonly own: Address;
  /**
   * The secrets that this node accepts. The node authenticates itself with the first secret. Empty
   * if it has no secret.
   */
  readonly secrets: readonly Buffer[];
  /** Whether a node that has a secret rejects peers without a secret. */
  readonly mustProve: boolean;
}

/** The handshake on the side of the node that opened the connection. */
export class CallerHandshake {
  readonly #options: GreetingOptions;
  #answerer: Address | undefined;
  #nonces: Buffer | undefined;

  constructor(options: GreetingOptions) {
    this.#options = options;
  }

  get hasSentProof(): boolean {
    return this.#nonces !== undefined;
  }

  /** Sends the preamble. Returns whether other frames may follow immediately. */
  begin(): boolean {
    const { send, own, secrets } = this.#options;
    const knowsSecret = secrets.length > 0;
    send(preambleOf(own, knowsSecret));
    return !knowsSecret;
  }

  /**
   * Reads the peer's next frame. Returns the peer's address once the handshake is complete. Throws
   * a KvorumError if the peer is not a node of this cluster.
   */
  read(frame: Buffer): Address | undefined {
    const { secrets, mustProve } = this.#options;
    const [secret] = secrets;
    if (this.#answerer === undefined) {
      const { sender, knowsSecret } = readPreamble(frame);
      if (secret !== undefined && !knowsSecret && mustProve) throw handshakeError(UNPROVEN);
      this.#answerer = sender;
      return secret === undefined || !knowsSecret ? sender : undefined;
    }
    if (secret === undefined) throw handshakeError('the peer sent frames in the wrong direction');
    const parties = { ...this.#options, caller: this.#options.own, answerer: this.#answerer };
    if (this.#nonces === undefined) {
      if (frame.length !== NONCE_BYTES)
        throw handshakeError("the peer's challenge has the wrong length");
      const own = randomBytes(NONCE_BYTES);
      this.#nonces = Buffer.concat([frame, own]);
      const proof = computeProof({ ...parties, by: 'caller', secret, nonces: this.#nonces });
      this.#options.send(frameOf(Buffer.concat([own, proof])));
      return undefined;
    }
    const expected = computeProof({ ...parties, by: 'answerer', secret, nonces: this.#nonces });
    if (isSame(frame, expected)) return this.#answerer;
    throw handshakeError(OTHER_SECRET);
  }
}

export interface AnswererOptions extends GreetingOptions {
  /**
   * Returns the reason to reject a caller regardless of its secret, or undefined if there is none.
   */
  readonly refusalOf: (caller: Address) => string | undefined;
}

/**
 * The handshake on the side of the node that accepted the connection. It sends nothing to a caller
 * that it rejects.
 */
export class AcceptorHandshake {
  readonly #options: AnswererOptions;
  #caller: Address | undefined;
  #nonce: Buffer | undefined;

  constructor(options: AnswererOptions) {
    this.#options = options;
  }

  /** The address that the caller claims, which may not be authenticated yet. */
  get caller(): Address | undefined {
    return this.#caller;
  }

  /**
   * Reads the caller's next frame. Returns the caller's address once the handshake is complete.
   * Throws a KvorumError if the caller is not a node of this cluster.
   */
  read(frame: Buffer): Address | undefined {
    const { socket, send, own, secrets, mustProve } = this.#options;
    if (this.#caller === undefined || this.#nonce === undefined) {
      const { sender, knowsSecret } = readPreamble(frame);
      this.#caller = sender;
      const refusal = this.#options.refusalOf(sender);
      if (refusal !== undefined) throw handshakeError(refusal);
      if (secrets.length > 0 && !knowsSecret && mustProve) throw handshakeError(UNPROVEN);
      const preamble = preambleOf(own, secrets.length > 0);
      if (secrets.length === 0 || !knowsSecret) {
        send(preamble);
        return sender;
      }
      this.#nonce = randomBytes(NONCE_BYTES);
      send(Buffer.concat([preamble, frameOf(this.#nonce)]));
      return undefined;
    }
    const nonces = Buffer.concat([this.#nonce, frame.subarray(0, NONCE_BYTES)]);
    const parties = { socket, nonces, caller: this.#caller, answerer: own };
    const proof = frame.subarray(NONCE_BYTES);
    const secret = secrets.find((each) => {
      return isSame(proof, computeProof({ ...parties, by: 'caller', secret: each }));
    });
    if (secret === undefined) throw handshakeError(OTHER_SECRET);
    send(frameOf(computeProof({ ...parties, by: 'answerer', secret })));
    return this.#caller;
  }
}

const UNPROVEN = 'it does not prove that it knows the cluster secret';
export const OTHER_SECRET = 'it has a different cluster secret';

function handshakeError(why: string): KvorumError {
  return new KvorumError('UNREACHABLE', why, 'See docs/operating/tls.md.');
}

interface Proof {
  readonly by: 'caller' | 'answerer';
  readonly secret: Buffer;
  readonly nonces: Buffer;
  readonly caller: Address;
  readonly answerer: Address;
  readonly socket: Socket;
}

function computeProof({ by, secret, nonces, caller, answerer, socket }: Proof): Buffer {
  const writer = new ByteWriter();
  writer.text(`kvorum ${by}`);
  writer.raw(nonces);
  writer.text(caller);
  writer.text(answerer);
  writer.bytes(channelOf(socket));
  return createHmac('sha256', secret).update(writer.view()).digest();
}

function channelOf(socket: Socket): Buffer {
  if (!(socket instanceof TLSSocket)) return Buffer.alloc(0);
  return socket.exportKeyingMaterial(HMAC_BYTES, 'EXPORTER-Channel-Binding', Buffer.alloc(0));
}

function isSame(actual: Buffer, expected: Buffer): boolean {
  return actual.length === expected.length && timingSafeEqual(actual, expected);
}
