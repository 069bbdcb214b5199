import { sep } from 'node:path';

/** Returns a path of this system with / between its names, which Windows accepts too. */
export const withSlashes = (path: string): string => path.replaceAll(sep, '/');
