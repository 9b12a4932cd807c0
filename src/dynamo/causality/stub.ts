// A stub is an expired sibling whose value a node has removed (expired-values.ts).

/** The expiry of every stub, in milliseconds since 1970. */
export const STUB_EXPIRY = 1;

export function isStub(sibling: { readonly expiresAt: number; readonly value: Buffer }): boolean {
  return sibling.expiresAt === STUB_EXPIRY && sibling.value.length === 0;
}
