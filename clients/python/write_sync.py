#!/usr/bin/env python3
"""Writes the sync classes from the `async` ones: each `async_NAME.py` below `src` becomes `sync_NAME.py` beside it.

With `--check`, it writes nothing, and fails if a file is out of date. It needs `ruff`.

These are all the rules:

1. A statement or a decorator is left out if its first line ends with `# async only`.
2. A paragraph of a docstring is left out if it begins with "In `async` code".
3. As the result type of a `def` or a `Callable`, `Awaitable[T]` and `Coroutine[Any, Any, T]` become `T`.
4. The keywords `async` and `await` are left out.
5. `AsyncName` becomes `Name`, also between backticks in a docstring. `async_name` becomes `sync_name`.
   The names in `_RENAMED` change as it says.
6. Ruff removes the unused imports, and formats the result.

Code that differs in any other way is written twice, in a pair of base classes such as `Sender` and `AsyncSender`.
"""

import argparse
import ast
import io
import re
import subprocess
import sys
import tokenize
from collections.abc import Iterator
from pathlib import Path

_FOLDER = Path(__file__).resolve().parent
_HEADER = '# Don\'t edit this file: "clients/python/write_sync.py" generates it from {}.\n'
_MARK = "# async only"
_RENAMED = {"aclose": "close", "__aenter__": "__enter__", "__aexit__": "__exit__"}


def to_sync(source: str) -> str:
    """Applies the rules 1 to 5."""
    return _with_sync_words(_with_plain_results(_without_marked(source)))


def _without_marked(source: str) -> str:
    lines = dict(enumerate(source.splitlines(keepends=True), 1))
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.stmt):
            continue
        decorators: list[ast.expr] = getattr(node, "decorator_list", [])
        parts: list[ast.expr | ast.stmt] = [*decorators, node]
        for each in parts:
            if lines.get(each.lineno, "").rstrip().endswith(_MARK):
                first = parts[0] if each is node else each  # A function goes with its decorators.
                for number in range(first.lineno, (each.end_lineno or each.lineno) + 1):
                    lines.pop(number, None)
    for number, line in lines.items():
        if _MARK in line:
            raise ValueError(f"line {number}: {_MARK!r} must end the first line of a statement or a decorator")
    return "".join(lines.values())


def _with_plain_results(source: str) -> str:
    for result in _result_types(ast.parse(source)):
        match result:
            case ast.Subscript(ast.Name("Awaitable"), plain) | ast.Subscript(
                ast.Name("Coroutine"), ast.Tuple([_, _, plain])
            ):
                # The parser counts columns in bytes. After a change they are wrong, so the source is parsed again.
                lines = source.encode().splitlines(keepends=True)
                last = result.end_lineno or result.lineno
                before, after = lines[result.lineno - 1][: result.col_offset], lines[last - 1][result.end_col_offset :]
                lines[result.lineno - 1 : last] = [before + ast.unparse(plain).encode() + after]
                return _with_plain_results(b"".join(lines).decode())
    return source


def _result_types(tree: ast.AST) -> Iterator[ast.expr]:
    for node in ast.walk(tree):
        match node:
            case ast.FunctionDef(returns=ast.expr() as result):
                yield result
            case ast.Subscript(ast.Name("Callable"), ast.Tuple([_, result])):
                yield result


def _with_sync_words(source: str) -> str:
    lines = source.splitlines(keepends=True)
    # From the end, so that a change doesn't move the tokens that are still to come.
    for token in reversed(list(tokenize.generate_tokens(io.StringIO(source).readline))):
        if (text := _sync_text(token)) != token.string:
            (first, start), (last, end) = token.start, token.end
            after = lines[last - 1][end:]
            lines[first - 1 : last] = [lines[first - 1][:start] + (text + after if text else after.lstrip(" "))]
    return "".join(lines)


def _sync_text(token: tokenize.TokenInfo) -> str:
    text = token.string
    if token.type == tokenize.STRING and text.startswith('"""'):
        text = re.sub(r'\n\n *In `async` code.*?(?=\n\n|\s*"""$)', "", text, flags=re.DOTALL)
        return re.sub(r"`Async(?=[A-Z])", "`", text)
    if token.type != tokenize.NAME:
        return text
    if text in ("async", "await"):
        return ""
    return _RENAMED.get(text) or re.sub(r"^Async(?=[A-Z])|^a(?=sync_)", "", text)


def _tidied(source: str, target: Path) -> str:
    for command in (["check", "--select", "F401,I", "--fix-only"], ["format"]):
        argv = ["ruff", *command, "--quiet", "--config", "pyproject.toml", "--stdin-filename", str(target)]
        source = subprocess.check_output(argv, input=source, encoding="utf-8", cwd=_FOLDER)
    return source


def out_of_date(folder: Path) -> dict[Path, str | None]:
    """Returns the new text of each file that needs one. None for a file whose source is gone."""
    wanted: dict[Path, str | None] = dict.fromkeys(folder.rglob("sync_*.py"))
    for path in folder.rglob("async_*.py"):
        target = path.with_name(path.name.removeprefix("a"))
        try:
            wanted[target] = _tidied(_HEADER.format(path.name) + to_sync(path.read_text()), target)
        except (SyntaxError, ValueError) as error:
            sys.exit(f"{path}: {error}")
    return {path: text for path, text in wanted.items() if not path.exists() or path.read_text() != text}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="fail if a file is out of date, and write nothing")
    is_check, changes = parser.parse_args().check, out_of_date(_FOLDER / "src")
    problems = []
    for path, text in sorted(changes.items()):
        if text is None:
            problems.append(f"{path} has no source: delete it, or give it a name without sync_")
        elif is_check:
            problems.append(f"{path} is out of date: edit only a{path.name}, and run clients/python/write_sync.py")
        else:
            path.write_text(text, newline="\n")
    sys.exit("\n".join(problems) or None)


if __name__ == "__main__":
    main()
