// The building blocks of the JSON schemas in this folder, which define the bodies of the HTTP API.
// Each body is declared once: the server validates, serializes and documents with its schema, and
// the server, the console and the command line share the type that is derived from it.

import Type from 'typebox';

/** The type of the values that a schema describes. */
export type Json<Schema extends Type.TSchema> = DeepReadonly<Type.Static<Schema>>;

type DeepReadonly<T> = T extends object ? { readonly [Key in keyof T]: DeepReadonly<T[Key]> } : T;

const about = (description?: string) => (description === undefined ? {} : { description });

export const text = (description?: string) => Type.String(about(description));
export const integer = (description?: string) => Type.Integer(about(description));
export const number = (description?: string) => Type.Number(about(description));
export const boolean = (description?: string) => Type.Boolean(about(description));
export const optional = Type.Optional;

/** Returns the schema of a query or request body in which a misspelled name is an error. */
export function exactObject<Properties extends Type.TProperties>(properties: Properties) {
  return Type.Object(properties, { additionalProperties: false });
}
