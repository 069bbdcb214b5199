"""Encodes and decodes Protobuf messages. Supports only the types that taskd uses."""
import struct

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5  # wire types


def varint(number):
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def read_varint(data, at):
    """Returns the number at `at`, and the position after it."""
    number = shift = 0
    while at < len(data):
        number |= (data[at] & 0x7F) << shift
        if data[at] < 0x80:
            return number, at + 1
        at, shift = at + 1, shift + 7
    raise ValueError("the message is incomplete")


def read_value(wire, data, at):
    """Returns the encoded value at `at`, and the position after it."""
    if wire == VARINT:
        return read_varint(data, at)
    if wire == BYTES:
        length, at = read_varint(data, at)
    elif wire in (FIXED32, FIXED64):
        length = 4 if wire == FIXED32 else 8
    else:
        raise ValueError(f"proto3 has no wire type {wire}")
    if at + length > len(data):
        raise ValueError("the message is incomplete")
    return data[at : at + length], at + length


class Scalar:
    """A field type that isn't a message. Enums are numbers."""

    def __init__(self, wire, default, encode, decode):
        self.wire, self.default, self.encode, self.decode = wire, default, encode, decode


def fixed(wire, default, layout):
    return Scalar(wire, default, struct.Struct(layout).pack, lambda raw: struct.unpack(layout, raw)[0])


NUMBER = Scalar(VARINT, 0, varint, int)
SCALARS = {
    "uint32": NUMBER,
    "uint64": NUMBER,
    "sint32": Scalar(VARINT, 0, lambda n: varint((n << 1) ^ (n >> 31)), lambda n: (n >> 1) ^ -(n & 1)),
    "bool": Scalar(VARINT, False, varint, bool),
    "string": Scalar(BYTES, "", str.encode, bytes.decode),
    "bytes": Scalar(BYTES, b"", bytes, bytes),
    "fixed32": fixed(FIXED32, 0, "<I"),
    "fixed64": fixed(FIXED64, 0, "<Q"),
    "double": fixed(FIXED64, 0.0, "<d"),
}


class Field:
    """`kind` is a Scalar or a message class. For a map, it is the message class of an entry: `key` and `value`."""

    def __init__(self, number, kind, label=""):
        self.number, self.kind, self.label = number, kind, label
        self.is_message = isinstance(kind, type)

    def default(self):
        if self.label in ("repeated", "map"):
            return [] if self.label == "repeated" else {}
        return self.kind() if self.is_message else self.kind.default

    def encode(self, value):
        if self.label == "map":
            return b"".join(self._one(self.kind(key=key, value=value[key])) for key in value)
        if self.label == "repeated":
            return b"".join(map(self._one, value))
        is_set = value.SerializeToString() if self.is_message else self.label == "optional" or value != self.default()
        return self._one(value) if is_set else b""

    def _one(self, value):
        wire = BYTES if self.is_message else self.kind.wire
        data = value.SerializeToString() if self.is_message else self.kind.encode(value)
        return varint(self.number << 3 | wire) + (varint(len(data)) if wire == BYTES else b"") + data

    def decode(self, wire, raw, before):
        """Returns the field's new value. `before` is the value so far: a list or map is received entry by entry."""
        if self.label == "map":
            entry = self.kind.FromString(raw)
            before[entry.key] = entry.value
        elif self.label != "repeated":
            return self._value(raw)
        elif self.is_message or wire == self.kind.wire:
            before.append(self._value(raw))
        else:  # packed: several numbers in one value
            at = 0
            while at < len(raw):
                value, at = read_value(self.kind.wire, raw, at)
                before.append(self._value(value))
        return before

    def _value(self, raw):
        return self.kind.FromString(raw) if self.is_message else self.kind.decode(raw)


class Message:
    """
    The base class of all messages. Fields are attributes, and unset fields have their default. Lists, maps and nested
    messages can be changed in place. A nested message counts as set if one of its own fields is set.
    """

    FIELDS = {}  # by name, in the order of their numbers

    def __init__(self, **values):
        for name, value in values.items():
            setattr(self, name, value)

    def __getattr__(self, name):
        if name not in self.FIELDS:
            raise AttributeError(f"{type(self).__name__} has no field {name}")
        value = self.FIELDS[name].default()
        if isinstance(value, (list, dict, Message)):
            vars(self)[name] = value
        return value

    def __setattr__(self, name, value):
        if name not in self.FIELDS:
            raise AttributeError(f"{type(self).__name__} has no field {name}")
        vars(self)[name] = value

    def __eq__(self, other):
        return type(other) is type(self) and other.SerializeToString() == self.SerializeToString()

    def HasField(self, name):
        value = vars(self).get(name)
        return bool(value.SerializeToString()) if isinstance(value, Message) else value is not None

    def SerializeToString(self):
        own = vars(self)
        return b"".join(field.encode(own[name]) for name, field in self.FIELDS.items() if name in own)

    @classmethod
    def FromString(cls, data):
        message, at = cls(), 0
        names = {field.number: name for name, field in cls.FIELDS.items()}
        while at < len(data):
            tag, at = read_varint(data, at)
            raw, at = read_value(tag & 7, data, at)
            name = names.get(tag >> 3)
            if name is not None:  # None: a field that this .proto file doesn't have
                setattr(message, name, cls.FIELDS[name].decode(tag & 7, raw, getattr(message, name)))
        return message
