// A dot identifies one write: (actor, counter). It is never reused.
//
// An actor is (node number, incarnation). A node becomes a new actor on every start, because its
// disk may have lost writes or may be an old copy. If the node kept its actor, it could reuse a
// dot, and two different writes would be mistaken for the same write.
//
// An actor is stored as one safe integer, because vectors are compared on every request: node
// number (21 bits) · 2^32 + incarnation (32 bits).
//
// Source: Almeida, Baquero, Gonçalves, Preguiça, Fonte: "Scalable and Accurate Causality Tracking
// for Eventually Consistent Stores" (DAIS 2014), section 4.

import { assert } from '../../base/assert.ts';

export type Actor = number & { readonly brand: 'Actor' };

export interface Dot {
  readonly actor: Actor;
  /** The sequence number of the write among the actor's writes, starting at 1. */
  readonly counter: number;
}

export const NODE_NUMBER_MAX = 2 ** 21 - 1;
export const INCARNATION_MAX = 2 ** 32 - 1;

export function actorOf(nodeNumber: number, incarnation: number): Actor {
  assert(nodeNumber >= 0 && nodeNumber <= NODE_NUMBER_MAX, 'a node number has 21 bits');
  assert(incarnation >= 0 && incarnation <= INCARNATION_MAX, 'an incarnation has 32 bits');
  return (nodeNumber * 2 ** 32 + incarnation) as Actor;
}

export function nodeNumberOf(actor: Actor): number {
  return Math.floor(actor / 2 ** 32);
}

export function incarnationOf(actor: Actor): number {
  return actor >>> 0;
}

export function isSameDot(a: Dot, b: Dot): boolean {
  return a.actor === b.actor && a.counter === b.counter;
}

/** Orders dots by actor, then by counter. Siblings are stored in this order. */
export function compareDots(a: Dot, b: Dot): number {
  return a.actor - b.actor || a.counter - b.counter;
}
