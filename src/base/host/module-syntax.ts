// Lets a user's .js or .ts file be an ES module or CommonJS, depending on its syntax. Node.js would
// use the `type` of the nearest package.json, and `npm init` writes "commonjs" there. But a merge
// module belongs to the configuration, and must not depend on the project that it happens to be in.

import { registerHooks } from 'node:module';
import { compileFunction } from 'node:vm';
import { stripTypes } from './strip-types.ts';

/**
 * Matches .js and .ts files outside node_modules. Installed packages declare their type correctly.
 */
const AMBIGUOUS_FILE = /^file:(?!.*\/node_modules\/).*\.([jt]s)$/;

/** Enables syntax detection for all modules that this thread imports afterwards. */
export function detectModuleSyntax(): void {
  registerHooks({
    load(url, context, nextLoad) {
      const [, extension] = AMBIGUOUS_FILE.exec(url) ?? [];
      const isRequired = Array.from(context.conditions).includes('require');
      if (extension === undefined || isRequired || context.format?.startsWith('module')) {
        return nextLoad(url, context);
      }
      const isTyped = extension === 'ts';
      const format = isTyped ? 'module-typescript' : 'module';
      const asModule = nextLoad(url, { ...context, format });
      const { source = '' } = asModule;
      const text = typeof source === 'string' ? source : new TextDecoder().decode(source);
      if (!isCommonJs(isTyped ? stripTypes(text) : text)) return asModule;
      return nextLoad(url, { ...context, format: isTyped ? 'commonjs-typescript' : 'commonjs' });
    },
  });
}

/**
 * Detects CommonJS as Node.js does: only an ES module fails to compile as the body of a function.
 */
function isCommonJs(code: string): boolean {
  try {
    compileFunction(code.replace(/^#!.*/, ''));
    return true;
  } catch {
    return false;
  }
}
