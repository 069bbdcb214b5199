/** Loads the files of `--plugin`. */

import { statSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { shown } from '../base/options.js';
import { thrownLine, wrongReturn } from '../base/user-code.js';
import { type PickerFactory, registerPicker } from '../discovery/pickers/picker-names.js';
import type { PluginApi, WorkerPickerFactory } from '../discovery/plugin.js';
import { pluginPrefix } from '../model/policy-rules.js';
import type { Runtime } from '../runtime/runtime.js';
import { failAfter } from '../runtime/waiting.js';

const loadMsMax = 30_000;

type Deps = Pick<Runtime, 'clock' | 'random'>;

/**
 * Loads a plugin. Resolves with the names of the strategies that it has registered. Rejects with a `PluginError` if the
 * plugin can't be used.
 */
export async function loadPlugin(file: string, deps: Deps): Promise<string[]> {
  const problem = `it has not loaded within ${loadMsMax / 1_000} s: check what the plugin is waiting for`;
  return failAfter(deps.clock, loadMsMax, load(file, deps), () => new PluginError(file, problem));
}

async function load(file: string, deps: Deps): Promise<string[]> {
  const plugin = await defaultExport(file);
  if (typeof plugin !== 'function') {
    const remedy = 'write export default ({ registerPicker }) => { … }';
    throw new PluginError(file, `its default export is ${shown(plugin)}, not a function: ${remedy}`);
  }
  const strategies: string[] = [];
  const api: PluginApi = {
    registerPicker(name, factory) {
      try {
        register(name, factory, deps);
      } catch (cause) {
        throw new PluginError(file, `registerPicker(${shown(name)}): ${(cause as Error).message}`, { cause });
      }
      strategies.push(`${pluginPrefix}${name}`);
    },
  };
  try {
    await plugin(api);
  } catch (cause) {
    if (cause instanceof PluginError) throw cause;
    throw new PluginError(file, `its default export threw ${thrownLine(cause)}; correct the file`, { cause });
  }
  if (strategies.length > 0) return strategies;
  throw new PluginError(file, 'it registers nothing: call registerPicker(name, factory) in its default export');
}

async function defaultExport(file: string): Promise<unknown> {
  try {
    if (!statSync(file).isFile()) throw new Error('it is a folder');
  } catch (cause) {
    const why = (cause as NodeJS.ErrnoException).code ?? (cause as Error).message;
    throw new PluginError(file, `there is no such file (${why}): give the path of a JavaScript module`, { cause });
  }
  try {
    const exported = (await import(pathToFileURL(file).href)) as { default?: { default?: unknown } };
    // If TypeScript compiled the plugin to CommonJS, its default export is `module.exports.default`. `import()` returns
    // `module.exports` as `default`, so the function is then at `default.default`.
    return exported.default?.default ?? exported.default;
  } catch (cause) {
    const remedy = 'run it with node to see where it fails';
    throw new PluginError(file, `it can't be imported (${thrownLine(cause)}): ${remedy}`, { cause });
  }
}

/**
 * Registers a picker. Calls the factory once as a test, so that a broken factory fails at startup instead of blocking
 * runs later.
 */
function register(name: string, factory: WorkerPickerFactory, deps: Deps): void {
  const remedy = 'give a name and a factory, () => ({ pick(key, workers) { … } })';
  if (typeof name !== 'string' || typeof factory !== 'function') throw new Error(remedy);
  let picker: { pick?: unknown } | undefined;
  try {
    picker = factory(deps);
  } catch (cause) {
    throw new Error(`the factory threw ${thrownLine(cause)}; correct the file`, { cause });
  }
  if (typeof picker?.pick !== 'function') {
    throw new Error(`the factory returned ${wrongReturn(picker)}, which has no function pick: ${remedy}`);
  }
  if (picker.pick.constructor.name === 'AsyncFunction') throw new Error('pick is async: return the worker directly');
  // The cast is safe: only the scheduler uses this picker, and it always passes workers as the candidates.
  registerPicker(name, factory as PickerFactory);
}

/** A `--plugin` file can't be used. `problem` states the cause and how to fix it. */
export class PluginError extends Error {
  override readonly name = 'PluginError';

  constructor(file: string, problem: string, options?: ErrorOptions) {
    super(`the plugin ${file} can't be used: ${problem}`, options);
  }
}
