// Compiles the JSON schema of a route when a request first needs it. Compiling the schemas of all
// routes in advance, as fastify does, takes a quarter of the time that a node needs to start.
//
// With these compilers fastify does not convert header names, so schemas name them in lower case.

import ValidatorSelector from '@fastify/ajv-compiler';
import SerializerSelector from '@fastify/fast-json-stringify-compiler';

type BuildValidator = ValidatorSelector.BuildCompilerFromPool;
type Validator = ReturnType<ReturnType<BuildValidator>>;

/** Returns the value of fastify's option `schemaController.compilersFactory`. */
export function createLazyCompilers() {
  const validators = ValidatorSelector();
  const serializers = SerializerSelector();
  const buildValidator: BuildValidator = (schemas, options) => (route) => {
    let compiled: Validator | undefined;
    const validate = (data: unknown) => {
      compiled ??= validators(schemas, options)(route);
      return compiled(data) || { error: compiled.errors };
    };
    return validate as unknown as Validator;
  };
  const buildSerializer: SerializerSelector.SerializerFactory = (schemas, options) => (route) => {
    let compiled: SerializerSelector.Serializer | undefined;
    return (response) => {
      compiled ??= serializers(schemas, options)(route);
      return compiled(response);
    };
  };
  return { buildValidator, buildSerializer };
}
