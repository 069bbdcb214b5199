/**
 * Preloaded into each `Program` on Windows, where a signal from another process kills at once. The parent sends the
 * signal's name as a message instead, and this calls the program's handlers, as Ctrl-C in a console would.
 */

// The program's own threads and child processes must not get this listener. Threads have no channel.
if (process.channel !== undefined) {
  process.execArgv = process.execArgv.filter((option) => option !== `--import=${import.meta.url}`);
  process.on('message', (signal: NodeJS.Signals) => {
    if (!process.emit(signal, signal)) process.kill(process.pid, 'SIGKILL');
  });
  process.channel.unref();
}
