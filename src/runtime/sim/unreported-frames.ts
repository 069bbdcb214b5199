/**
 * Keeps stack frames out of what a simulated process sends and stores, until the returned function is called. Frames
 * depend on the clone's path and on the version of Node.js, and the size of a report changes all later events.
 *
 * `describeThrown` copies only the frames that begin with "at". These begin with "in", so a failure still shows its place.
 */
export function unreportedFrames(): () => void {
  const before = Error.prepareStackTrace;
  Error.prepareStackTrace = (error, frames) =>
    [Error.prototype.toString.call(error), ...frames.map(withoutFolder)].join('\n    in ');
  return () => {
    Error.prepareStackTrace = before;
  };
}

/** An error in a field of another value is reported with its whole stack. */
function withoutFolder(frame: NodeJS.CallSite): string {
  const path = frame.getFileName() ?? '';
  return String(frame).replace(path.slice(0, path.lastIndexOf('/') + 1), '');
}
