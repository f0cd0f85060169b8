"""Writes the reference of the Python package: python.py PACKAGE OUTPUT

Fails if a public member has no docstring, or a type in a public signature cannot be imported.
"""

import importlib
import inspect
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pdoc
from pdoc.doc import Class, Doc, Function, Module, Namespace, Variable

#: pdoc prints a class with the module that defines it.
PRIVATE_PATH = re.compile(r"\bheadwater_client(?:\.\w+)*\._[\w.]+")


def members(parent: Namespace) -> Iterator[tuple[Namespace, Doc]]:
    for member in parent.members.values():
        is_foreign = isinstance(parent, Class) and not member.taken_from[0].startswith("headwater")
        is_private = member.name.startswith("_") and member.name != "__init__"
        if is_foreign or is_private or "@private" in member.docstring:
            continue
        yield parent, member
        if isinstance(member, Class):
            yield from members(member)


def is_documented(parent: Namespace, member: Doc) -> bool:
    """The docstring of a class can describe its constructor and its attributes."""
    if isinstance(member, Variable):
        name = member.name
        return bool(member.docstring or re.search(rf"`{name}`|\n +{name}:", parent.docstring))
    # A dataclass without a docstring gets its signature as one.
    is_generated = member.docstring.startswith(f"{member.name}(")
    return member.name == "__init__" or (bool(member.docstring) and not is_generated)


def signature(member: Doc) -> str:
    if isinstance(member, Function):
        return str(member.signature)
    return member.annotation_str if isinstance(member, Variable) else ""


def faults(modules: list[Module]) -> Iterator[str]:
    exported = {".".join(it.taken_from) for module in modules for it in module.members.values()}
    for module in modules:
        for parent, member in members(module):
            if not is_documented(parent, member):
                yield f"{member.fullname} has no docstring"
            for path in sorted(set(PRIVATE_PATH.findall(signature(member))) - exported):
                yield f"{member.fullname} has the type {path}, which is not exported"


def describe_aliases(module: Module) -> None:
    """pdoc misses the docstring of a type alias or a constant that a module only imports."""
    private = [name for name in sys.modules if name.startswith("headwater_client._")]
    for alias in module.variables:
        for name in private:
            if not alias.docstring and hasattr(sys.modules[name], alias.name):
                found = Module.from_name(name).members.get(alias.name)
                alias.docstring = found.docstring if found else ""


def main(package: Path, output: Path) -> int:
    sys.path.insert(0, str(package / "src"))
    files = sorted(package.glob("src/headwater_client/[a-z]*.py"))
    names = ["headwater_client", *(f"headwater_client.{file.stem}" for file in files)]
    # pdoc misses the names that the package imports at their first use.
    inspect.getmembers(importlib.import_module("headwater_client"))
    modules = [Module.from_name(name) for name in names]
    for module in modules:
        describe_aliases(module)
    pdoc.render.configure(docformat="google", show_source=False)
    pdoc.pdoc(*names, output_directory=output)
    found = list(faults(modules))
    for fault in found:
        print(f"error: {fault}", file=sys.stderr)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main(*map(Path, sys.argv[1:])))
