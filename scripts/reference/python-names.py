"""Prints the public names of the Python package as JSON, for python-pages.ts: `python3 python-names.py FOLDER`.

A name is public if a module without an underscore lists it in `__all__`. The types in the signatures of public names
are added. This only parses the files, so it needs none of their dependencies.
"""

import ast
import copy
import inspect
import json
import re
import sys
from itertools import zip_longest
from pathlib import Path

FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
folder = Path(sys.argv[1])


class Module:
    def __init__(self, path):
        parts = path.relative_to(folder.parent).with_suffix("").parts
        self.name = ".".join(parts).removesuffix(".__init__")
        self.tree = ast.parse(path.read_text(encoding="utf-8"))
        self.members = members_in(self.tree.body)
        self.imports = {
            each.asname or each.name: (".".join([*parts[: -node.level], *filter(None, [node.module])]), each.name)
            for node in ast.walk(self.tree)
            if isinstance(node, ast.ImportFrom) and node.level
            for each in node.names
        }

    def find(self, name):
        """Returns the module that defines `name`, and the name there. None for the names of other packages."""
        if name in self.members:
            return self, name
        source, original = self.imports.get(name, (None, None))
        return modules[source].find(original) if source in modules else None

    def found_in(self, *nodes):
        names = [each.id for node in nodes if node for each in ast.walk(node) if isinstance(each, ast.Name)]
        return {name: found for name in names if (found := self.find(name))}


def members_in(body, *, of_self=False):
    """Maps each name to its docstring and its statements. A function with overloads has several."""
    members = {}
    for node, following in zip_longest(body, body[1:]):
        if isinstance(node, (*FUNCTIONS, ast.ClassDef)) and not of_self:
            name, doc = node.name, ast.get_docstring(node)
        elif isinstance(node, ast.Assign | ast.AnnAssign):
            name = ast.unparse(node.targets[0] if isinstance(node, ast.Assign) else node.target)
            if of_self != name.startswith("self.") or not (name := name.removeprefix("self.")).isidentifier():
                continue
            text = getattr(following.value, "value", None) if isinstance(following, ast.Expr) else None
            doc = inspect.cleandoc(text) if isinstance(text, str) else None
        else:
            continue
        earlier_doc, nodes = members.get(name, ("", []))
        members[name] = (doc or earlier_doc, [*nodes, node])
    return members


def decorators(node):
    return [ast.unparse(each).split("(")[0].split(".")[-1] for each in getattr(node, "decorator_list", ())]


def node_of(found):
    return found[0].members[found[1]][1][-1]


def bases_of(found):
    bases = [each.value if isinstance(each, ast.Subscript) else each for each in node_of(found).bases]
    return list(found[0].found_in(*bases).values())


def is_internal(found):
    """True for a class of which users can't make an object. They pass a dict for a TypedDict."""
    node = node_of(found)
    return isinstance(node, ast.ClassDef) and found not in exported and not is_dict(found)


def is_dict(found):
    return "TypedDict" in map(ast.unparse, node_of(found).bases) or any(map(is_dict, bases_of(found)))


def source_of(module, node):
    """Returns the source code of `node`, with the values of private aliases instead of their names."""

    def value_of(match):
        value = getattr(node_of(found), "value", None) if (found := module.find(match[0])) else None
        return match[0] if value is None else ast.unparse(value)

    return re.sub(r"\b_\w+", value_of, ast.unparse(node))


def signature(module, node, *, is_method):
    parameters = copy.deepcopy(node.args)
    if is_method and "staticmethod" not in decorators(node):
        del (parameters.posonlyargs or parameters.args)[0]
    text = source_of(module, parameters)
    returns = "" if node.returns is None or node.name == "__init__" else f" -> {source_of(module, node.returns)}"
    return {"isAsync": isinstance(node, ast.AsyncFunctionDef), "text": f"({text}){returns}"}


def described(module, name, used, doc, nodes, *, is_member):
    """Describes a function or a variable, and adds the types that it names to `used`."""
    first = nodes[0]
    if isinstance(first, FUNCTIONS) and not {"property", "cached_property"} & {*decorators(first)}:
        shown = [each for each in nodes if "overload" in decorators(each)] or nodes
        for each in shown:
            annotations = [arg.annotation for arg in ast.walk(each.args) if isinstance(arg, ast.arg)]
            used.update(module.found_in(each.returns, *annotations))
        signatures = [signature(module, each, is_method=is_member) for each in shown]
        return {"name": name, "doc": doc, "signatures": signatures}
    annotation = first.returns if isinstance(first, FUNCTIONS) else getattr(first, "annotation", None)
    if not is_member and (annotation is None or ast.unparse(annotation) == "TypeAlias"):
        annotation = first.value
    used.update(module.found_in(annotation))
    text = source_of(module, annotation) if annotation else ""
    if is_member and isinstance(getattr(first, "target", None), ast.Name) and isinstance(first.value, ast.Constant):
        text += f" = {ast.unparse(first.value)}"
    return {"name": name, "doc": doc, "type": text}


def members_of(found, used):
    """Includes the members of the bases that have no section of their own."""
    module, body = found[0], node_of(found).body
    members = {}
    for base in bases_of(found):
        if base not in exported:
            members |= members_of(base, used)
    own = members_in(body)
    if "__init__" in own:
        constructor = own["__init__"][1][-1]
        for name, (doc, nodes) in members_in(constructor.body, of_self=True).items():
            given = [each.annotation for each in ast.walk(constructor.args) if getattr(each, "arg", None) == name]
            if isinstance(nodes[0], ast.Assign) and given and ast.unparse(nodes[0].value) == name:
                nodes = [ast.AnnAssign(target=ast.Name(name), annotation=given[0], simple=1)]
            own.setdefault(name, (doc, nodes))
        required = constructor.args.args[: -len(constructor.args.defaults) or None]
        if found not in exported or any(map(is_internal, module.found_in(*required).values())):
            del own["__init__"]
    for name, (doc, nodes) in own.items():
        if not name.startswith("_") or name in ("__init__", "__call__"):
            doc = doc or members.get(name, {}).get("doc", "")
            members[name] = described(module, name, used, doc, nodes, is_member=True)
    return members


def declaration(found, public_module):
    module, name = found
    doc, nodes = module.members[name]
    used = {}
    if isinstance(node := nodes[-1], ast.ClassDef):
        foreign = [text for text in map(ast.unparse, node.bases) if not module.find(text.split("[")[0])]
        bases = [base[1] for base in bases_of(found) if base in exported]
        used |= {base[1]: base for base in bases_of(found) if base in exported}
        bases += ["TypedDict"] if is_dict(found) else foreign
        details = {"name": name, "doc": doc, "bases": bases, "members": list(members_of(found, used).values())}
    else:
        details = described(module, name, used, doc, nodes, is_member=False)
    used = {text: each for text, each in used.items() if not text.startswith("_") and has_section(each)}
    where = {"id": id_of(found), "module": public_module, "isExported": found in exported}
    return details | where | {"links": {text: id_of(each) for text, each in used.items()}}, used.values()


def drop_copied_docs(declarations):
    """A method of a class such as `AsyncClient` keeps its docstring only if that differs from its sync twin's."""
    by_name = {each["name"]: each for each in declarations}
    for name, each in by_name.items():
        if name.startswith("Async") and (twin := by_name.get(name.removeprefix("Async"))):
            docs = {member["name"]: member["doc"] for member in twin["members"]}
            for member in each["members"]:
                if "signatures" in member and member["doc"].replace("`Async", "`") == docs.get(member["name"]):
                    member["doc"] = ""


def has_section(found):
    """False for an alias that stands for the class of another package."""
    value = getattr(node_of(found), "value", None)
    return value is None or ast.unparse(value) != "Any"


def id_of(found):
    """A class and its `async` twin count as defined by their package, so their ids differ only in `Async`."""
    return f"{re.sub(r'\.a?sync_\w+$', '', found[0].name)}.{found[1]}"


modules = {each.name: each for each in map(Module, sorted(folder.rglob("*.py")))}
public = [modules[name] for name in sorted(modules) if "._" not in name and "__all__" in modules[name].members]
exported = {}
for each in public:
    for name in ast.literal_eval(node_of((each, "__all__")).value):
        exported.setdefault(each.find(name), each.name)

declarations, queue = {}, list(exported.items())
for found, public_module in queue:
    if found not in declarations:
        declarations[found], used = declaration(found, public_module)
        queue += [(each, public_module) for each in used]

drop_copied_docs(declarations.values())
docs = {each.name: ast.get_docstring(each.tree) or "" for each in public}
json.dump({"modules": docs, "declarations": list(declarations.values())}, sys.stdout)
