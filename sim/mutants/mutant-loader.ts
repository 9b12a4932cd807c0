// Loads the product with a mutation applied.

import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { applyMutation, type Mutant } from './mutant.ts';

/**
 * Applies the mutation to the modules that this process loads from now on. Modules that are already
 * loaded stay unchanged.
 */
export function loadWithMutant(mutant: Mutant): void {
  loadSourcesDirectly();
  changeSource(urlOf(mutant), mutant);
}

/** Imports a second, mutated instance of the file. The modules that it imports are not mutated. */
export async function importMutant(mutant: Mutant): Promise<Readonly<Record<string, unknown>>> {
  const url = `${urlOf(mutant)}?${encodeURIComponent(mutant.name)}`;
  changeSource(url, mutant);
  return await import(url);
}

function urlOf({ file }: Mutant): string {
  return new URL(`../../${file}`, import.meta.url).href;
}

/**
 * Skips the search for symbolic links and package.json files that Node.js makes for every import,
 * which takes a quarter of the time of a typical mutant.
 */
function loadSourcesDirectly(): void {
  const format = 'module-typescript';
  registerHooks({
    resolve(specifier, context, nextResolve) {
      if (!/^\..*\.ts$/.test(specifier)) return nextResolve(specifier, context);
      return { url: new URL(specifier, context.parentURL).href, format, shortCircuit: true };
    },
    load(url, context, nextLoad) {
      if (context.format !== format) return nextLoad(url, context);
      return { format, source: readFileSync(new URL(url), 'utf8'), shortCircuit: true };
    },
  });
}

function changeSource(targetUrl: string, mutant: Mutant): void {
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      if (url !== targetUrl) return loaded;
      return { ...loaded, source: applyMutation(String(loaded.source), mutant) };
    },
  });
}
