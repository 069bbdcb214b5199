"""Creates message classes from .proto files, without protoc. Supports only the syntax that taskd's messages use."""
import os
import re

from proto_message import NUMBER, SCALARS, Field, Message

TOKEN = re.compile(r'[A-Za-z_][\w.]*|\d+|"[^"]*"|[{}=;<>,()\[\]]')


class ProtoFiles:
    """`ProtoFiles(folder, 'registry.proto').RegisterRequest` is the class of that message. Enum values are numbers."""

    def __init__(self, folder, *names):
        self._folder = folder
        self._read = set()
        self._kinds = dict(SCALARS)
        self._declared = []  # (message, field, number, kind, label); the kind may be declared after the field
        for name in names:
            self._add(name)
        for message, field, number, kind, label in sorted(self._declared, key=lambda each: each[2]):
            message.FIELDS[field] = Field(number, kind if isinstance(kind, type) else self._kinds[kind], label)

    def _add(self, name):
        if name in self._read:
            return
        self._read.add(name)
        with open(os.path.join(self._folder, name), encoding="utf-8") as file:
            self._tokens = TOKEN.findall(re.sub(r"//.*", "", file.read()))[::-1]
        imports = []
        while self._tokens:
            word = self._next()
            if word == "message":
                self._message()
            elif word == "enum":
                self._enum()
            else:  # syntax, package, import
                if word == "import":
                    imports.append(self._tokens[-1].strip('"'))
                self._rest()
        for each in imports:
            self._add(each)

    def _next(self):
        return self._tokens.pop()

    def _rest(self):
        """Skips the rest of the statement."""
        while self._next() != ";":
            pass

    @staticmethod
    def _class(name):
        return type(name, (Message,), {"FIELDS": {}})

    def _message(self):
        name = self._next()
        message = self._kinds[name] = self._class(name)
        setattr(self, name, message)
        self._next()  # {
        is_in_oneof = False
        while (word := self._next()) != "}" or is_in_oneof:
            if word == "}":
                is_in_oneof = False
            elif word == "oneof":
                is_in_oneof = True
                self._next()  # its name
                self._next()  # {
            elif word == "reserved":
                self._rest()
            else:
                self._field(message, word, "optional" if is_in_oneof else "")

    def _field(self, message, word, label):
        if word in ("repeated", "optional", "map"):
            label = word
            word = self._next()
        if label == "map":
            word = self._class("Entry")
            for number, name in ((1, "key"), (2, "value")):
                self._declared.append((word, name, number, self._next(), ""))
                self._next()  # , or >
        name = self._next()
        self._next()  # =
        self._declared.append((message, name, int(self._next()), word, label))
        self._rest()

    def _enum(self):
        self._kinds[self._next()] = NUMBER
        self._next()  # {
        while (word := self._next()) != "}":
            self._next()  # =
            setattr(self, word, int(self._next()))
            self._rest()
