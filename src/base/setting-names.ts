/** How a server's messages name its settings: as flags of `taskd`, or as options of `startServer`. */

let areOptions = false;

/** For the thread of an embedded server. Call this before loading the server, which builds some messages as it loads. */
export function nameSettingsAsOptions(): void {
  areOptions = true;
}

/** Returns the name under which the operator gives the setting `flag`, such as `--min-free`. */
export function settingName(flag: string): string {
  if (!areOptions) return flag;
  return `startServer's ${flag.slice(2).replace(/-(.)/g, (_, letter: string) => letter.toUpperCase())}`;
}
