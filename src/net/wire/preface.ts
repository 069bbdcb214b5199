/**
 * Each side of a connection starts by sending an eight-byte preface: `TASKD`, a zero byte, and the protocol's major and
 * minor version.
 */
export const protocolMajor = 1;
export const protocolMinor = 0;
export const prefaceBytes = 8;

const magic: Uint8Array = Uint8Array.of(0x54, 0x41, 0x53, 0x4b, 0x44, 0);

export const preface: Uint8Array = Uint8Array.of(...magic, protocolMajor, protocolMinor);

/**
 * True if `bytes` matches the magic number: `TASKD` and a zero byte. If `bytes` is shorter than that, it only has to be
 * a prefix of the magic number.
 */
export function isMagic(bytes: Uint8Array): boolean {
  const count = Math.min(bytes.length, magic.length);
  for (let i = 0; i < count; i++) if (bytes[i] !== magic[i]) return false;
  return true;
}

/** Guesses which other protocol a peer speaks, from the start of its request or answer. */
export function guessProtocol(bytes: Uint8Array): string | undefined {
  if ((bytes[0] === 0x15 || bytes[0] === 0x16) && bytes[1] === 0x03) return 'TLS';
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, Math.min(bytes.length, 8)).toString('latin1');
  if (/^(?:GET|POST|PUT|HEAD|PRI|OPTIONS|DELETE|PATCH|CONNECT|HTTP\/)/.test(text)) return 'HTTP';
  if (text.startsWith('SSH-')) return 'SSH';
  return undefined;
}
