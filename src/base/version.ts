/** The version in package.json. It is a constant, because a bundled library has no such file. */
export const version = '0.7.0';
