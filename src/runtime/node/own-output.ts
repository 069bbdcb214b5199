type Write = typeof process.stdout.write;

/**
 * Copies this thread's or process's stdout and stderr to `onText`, including `console` output. The output is still
 * written as usual. Output of native code and of other programs is not captured.
 */
export function watchOutput(onText: (stream: 'stdout' | 'stderr', text: string) => void): void {
  for (const name of ['stdout', 'stderr'] as const) {
    const stream = process[name];
    const write = stream.write.bind(stream) as (...parameters: unknown[]) => boolean;
    const decoder = new TextDecoder();
    stream.write = ((chunk: unknown, ...others: unknown[]): boolean => {
      if (typeof chunk === 'string') onText(name, chunk);
      // A chunk may end in the middle of a character.
      else if (chunk instanceof Uint8Array) onText(name, decoder.decode(chunk, { stream: true }));
      return write(chunk, ...others);
    }) as Write;
  }
  // Node.js bypasses `process.stderr` when it prints an uncaught exception, so capture those separately.
  process.on('uncaughtExceptionMonitor', (error: unknown) => {
    onText('stderr', `${error instanceof Error ? (error.stack ?? error.message) : String(error)}\n`);
  });
}
