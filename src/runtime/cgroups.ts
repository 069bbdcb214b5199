/** The contents of a file, or undefined if it can't be read. */
type Text = string | undefined;

export interface Cgroup {
  readonly version: 1 | 2;
  /** The cgroup's folder, usually below /sys/fs/cgroup. */
  readonly folder: string;
}

/**
 * Returns the cgroup that a process belongs to for `controller` (such as `memory`), and the cgroup's visible ancestors,
 * outermost first. Returns undefined if the cgroup is not mounted here.
 *
 * `memberships` is the text of /proc/PID/cgroup, and `mounts` is the text of /proc/self/mountinfo.
 */
export function locateCgroups(memberships: Text, mounts: Text, controller: string): Cgroup[] | undefined {
  const lines = Array.from((memberships ?? '').matchAll(/^\d+:([^:\n]*):(\/.*)$/gm), ([, controllers, path]) => ({
    controllers: controllers!,
    path: path!,
  }));
  // A system can use cgroup v1 and v2 together. A controller then belongs to v2 only if no v1 hierarchy has it.
  const line =
    lines.find(({ controllers }) => controllers.split(',').includes(controller)) ??
    lines.find(({ controllers }) => controllers === '');
  if (line === undefined) return undefined;
  const version = line.controllers === '' ? 2 : 1;
  const path = namesIn(line.path);
  for (const mount of (mounts ?? '').split('\n')) {
    const [, root, point, type, options] = /^\S+ \S+ \S+ (\S+) (\S+) .*? - (cgroup2?) \S* (\S+)/.exec(mount) ?? [];
    if (version === 2 ? type !== 'cgroup2' : type !== 'cgroup' || !options!.split(',').includes(controller)) continue;
    // A container often has only its own part of the hierarchy mounted.
    const top = namesIn(unescaped(root!));
    const below = path.slice(top.length);
    if (top.some((name, at) => name !== path[at]) || below.includes('..')) continue;
    return Array.from({ length: below.length + 1 }, (_, depth) => ({
      version,
      folder: [unescaped(point!), ...below.slice(0, depth)].join('/'),
    }));
  }
  return undefined;
}

function namesIn(path: string): string[] {
  return path.split('/').filter((name) => name !== '');
}

/** mountinfo writes spaces and backslashes as octal escapes, such as `\040`. */
function unescaped(path: string): string {
  return path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
}

/** Returns the lowest memory limit of this process's cgroup and its ancestors. Without one, the result is huge. */
export function cgroupMemoryLimit(read: (path: string) => Text): number {
  const levels = locateCgroups(read('/proc/self/cgroup'), read('/proc/self/mountinfo'), 'memory') ?? [];
  const texts = levels.flatMap(({ version, folder }) =>
    version === 2
      ? [read(`${folder}/memory.max`), read(`${folder}/memory.high`)]
      : [
          read(`${folder}/memory.limit_in_bytes`),
          // This includes the ancestors that a container can't see.
          /^hierarchical_memory_limit (\d+)/m.exec(read(`${folder}/memory.stat`) ?? '')?.[1],
        ],
  );
  return Math.min(...texts.map(Number).filter((bytes) => bytes > 0));
}
