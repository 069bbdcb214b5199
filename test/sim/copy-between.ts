import type { SimDisk } from '../../src/runtime/sim/sim-disk.js';

/** Copies a folder within a disk or to another one, and syncs nothing. */
export function copyBetween(from: SimDisk, source: string, to: SimDisk, target: string): void {
  to.makeFolder(target);
  for (const { name, isFolder } of from.list(source)) {
    if (isFolder) copyBetween(from, `${source}/${name}`, to, `${target}/${name}`);
    else {
      const file = from.file(`${source}/${name}`);
      const bytes = new Uint8Array(file.size);
      file.read(bytes, 0);
      to.createFile(`${target}/${name}`).write(bytes, 0);
    }
  }
}
