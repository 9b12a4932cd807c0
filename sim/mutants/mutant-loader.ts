// Loads the product with a mutation applied.

import { registerHooks } from 'node:module';
import { applyMutation, type Mutant } from './mutant.ts';

/**
 * Applies the mutation to the modules that this process loads from now on. Modules that are already
 * loaded stay unchanged.
 */
export function loadWithMutant(mutant: Mutant): void {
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

function changeSource(targetUrl: string, mutant: Mutant): void {
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      if (url !== targetUrl) return loaded;
      return { ...loaded, source: applyMutation(String(loaded.source), mutant) };
    },
  });
}
