/** Parses Java's serialization format into plain data. It needs no classes, because a stream describes its own. */
import { utf8Text } from '../../../text/json.js';

export type JavaValue = string | number | bigint | boolean | null | Buffer | JavaObject;

/** An object. Arrays of other types than `byte`, enums and classes have neither fields nor extras. */
export class JavaObject {
  readonly className: string;
  /** The fields of its class and superclasses. */
  readonly fields: Map<string, JavaValue> = new Map();
  /** The objects that its `writeObject` added, such as the keys and values of a HashMap. */
  readonly extras: JavaValue[] = [];

  constructor(className: string) {
    this.className = className;
  }
}

interface JavaClass {
  readonly name: string;
  flags: number;
  readonly fields: { readonly type: string; readonly name: string }[];
  /** Its superclasses, the highest first. */
  ancestors: readonly JavaClass[];
}

// biome-ignore format: a table
const tags = {
  null: 0x70, reference: 0x71, classDescription: 0x72, object: 0x73, string: 0x74, array: 0x75, class: 0x76,
  block: 0x77, end: 0x78, longBlock: 0x7a, longString: 0x7c, enum: 0x7e,
};
/** The flags of a class with `writeObject` or `writeExternal`. */
const writesExtras = 0x01 | 0x08;
/** Each class description, object and string of a stream gets the next handle, starting with this one. */
const firstHandle = 0x7e_0000;
const depthMax = 100;

/** Returns the first value of the stream, or undefined if the stream is cut off or invalid. */
export function readJavaStream(bytes: Buffer): JavaValue | undefined {
  try {
    return new StreamReader(bytes).value(0);
  } catch (error) {
    if (error instanceof InvalidStream) return undefined;
    throw error;
  }
}

class InvalidStream extends Error {}

class StreamReader {
  readonly #bytes: Buffer;
  /** The stream begins with a magic number and a version. */
  #at = 4;
  #handle = firstHandle;
  readonly #values = new Map<number, JavaValue>();
  readonly #classes = new Map<number, JavaClass>();

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  value(depth: number): JavaValue {
    const tag = this.#number(1);
    if (tag === tags.null) return null;
    if (tag === tags.reference) return this.#values.get(this.#number(4)) ?? invalid();
    if (tag === tags.string) return this.#keep(this.#text(this.#number(2)));
    if (tag === tags.longString) return this.#keep(this.#text(this.#number(4) * 2 ** 32 + this.#number(4)));
    if (![tags.object, tags.array, tags.enum, tags.class].includes(tag)) invalid();
    const type = this.#class(depth + 1) ?? invalid();
    if (tag === tags.array && type.name === '[B') return this.#keep(this.#take(this.#number(4)));
    const object = this.#keep(new JavaObject(type.name));
    if (tag === tags.enum) this.value(depth + 1);
    if (tag === tags.array) {
      for (let left = this.#number(4); left > 0; left--) this.#field(type.name.charAt(1), depth + 1);
    }
    if (tag !== tags.object) return object;
    for (const { fields, flags } of [...type.ancestors, type]) {
      for (const field of fields) object.fields.set(field.name, this.#field(field.type, depth + 1));
      if ((flags & writesExtras) !== 0) this.#readExtras(object.extras, depth + 1);
    }
    return object;
  }

  #class(depth: number): JavaClass | undefined {
    const tag = this.#number(1);
    if (depth > depthMax) invalid();
    if (tag === tags.null) return undefined;
    if (tag === tags.reference) return this.#classes.get(this.#number(4)) ?? invalid();
    if (tag !== tags.classDescription) invalid();
    const type: JavaClass = { name: this.#text(this.#number(2)), flags: 0, fields: [], ancestors: [] };
    this.#classes.set(this.#handle++, type);
    // The version of the class.
    this.#take(8);
    type.flags = this.#number(1);
    for (let left = this.#number(2); left > 0; left--) {
      const field = { type: String.fromCharCode(this.#number(1)), name: this.#text(this.#number(2)) };
      // The name of the field's class.
      if ('L['.includes(field.type)) this.value(depth);
      type.fields.push(field);
    }
    this.#readExtras([], depth);
    const parent = this.#class(depth + 1);
    if (parent !== undefined) type.ancestors = [...parent.ancestors, parent];
    return type.ancestors.length > depthMax ? invalid() : type;
  }

  #field(type: string, depth: number): JavaValue {
    if (type === 'Z') return this.#number(1) !== 0;
    if (type === 'C') return String.fromCharCode(this.#number(2));
    if (type === 'B') return this.#take(1).readInt8();
    if (type === 'S') return this.#take(2).readInt16BE();
    if (type === 'I') return this.#take(4).readInt32BE();
    if (type === 'J') return this.#take(8).readBigInt64BE();
    if (type === 'F') return shortestFloat(this.#take(4).readFloatBE());
    if (type === 'D') return this.#take(8).readDoubleBE();
    return this.value(depth);
  }

  /** Skips the blocks of primitive data between the objects. */
  #readExtras(extras: JavaValue[], depth: number): void {
    for (let tag = this.#number(1); tag !== tags.end; tag = this.#number(1)) {
      if (tag === tags.block || tag === tags.longBlock) this.#take(this.#number(tag === tags.block ? 1 : 4));
      else {
        this.#at--;
        extras.push(this.value(depth));
      }
    }
  }

  #keep<Value extends JavaValue>(value: Value): Value {
    this.#values.set(this.#handle++, value);
    return value;
  }

  #take(length: number): Buffer {
    this.#at += length;
    return this.#at > this.#bytes.length ? invalid() : this.#bytes.subarray(this.#at - length, this.#at);
  }

  #number(size: number): number {
    return this.#take(size).readUIntBE(0, size);
  }

  #text(length: number): string {
    return javaText(this.#take(length)) ?? invalid();
  }
}

function invalid(): never {
  throw new InvalidStream();
}

/** Returns the number that was written in Java: 0.1 for `0.1f`, not 0.10000000149011612. */
function shortestFloat(value: number): number {
  const candidates = Array.from({ length: 9 }, (_, i) => Number(value.toPrecision(i + 1)));
  return candidates.find((each) => Math.fround(each) === value) ?? value;
}

/** Decodes Java's modified UTF-8. It has two bytes for NUL, and encodes each half of a surrogate pair by itself. */
function javaText(bytes: Buffer): string | undefined {
  const unitAt = (text: string, at: number): number =>
    0xd000 | ((text.charCodeAt(at + 1) & 0x3f) << 6) | (text.charCodeAt(at + 2) & 0x3f);
  const standard = bytes
    .toString('latin1')
    .replaceAll('\xc0\x80', '\0')
    .replace(/\xed[\xa0-\xaf][\x80-\xbf]\xed[\xb0-\xbf][\x80-\xbf]/g, (pair) =>
      Buffer.from(String.fromCharCode(unitAt(pair, 0), unitAt(pair, 3))).toString('latin1'),
    );
  return utf8Text(Buffer.from(standard, 'latin1'));
}
