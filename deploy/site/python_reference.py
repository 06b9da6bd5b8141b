"""Writes the reference of the Python package with pdoc: python_reference.py FOLDER.

It documents the names in `__all__` of the package and of its public subpackages.
"""

import sys
from pathlib import Path

import pdoc
from pdoc.doc import Class, Module, Variable

SOURCE = Path(__file__).resolve().parents[2] / "sdk/python"
# Only the package creates these, from arguments of private types.
NOT_CONSTRUCTED = {"End", "Follower", "Run", "SyncRun", "SyncWriter", "Writer"}


def public_modules() -> list[str]:
    subpackages = sorted(SOURCE.glob("streamkeeper/[!_]*/__init__.py"))
    return ["streamkeeper", *(f"streamkeeper.{file.parent.name}" for file in subpackages)]


def hide_internal_constructor(cls: Class) -> None:
    if cls.name in NOT_CONSTRUCTED or any(name == "Protocol" for _, name, _ in cls.bases):
        cls.members["__init__"].docstring = "@private"


def find_docstring(alias: Variable) -> str:
    """The docstring at a type alias's definition. pdoc looks only in the module that exports it."""
    for name in [name for name in sys.modules if name.startswith("streamkeeper.")]:
        if getattr(sys.modules[name], alias.name, None) is alias.default_value:
            definition = Module.from_name(name).members.get(alias.name)
            if definition and definition.docstring:
                return definition.docstring
    return ""


def main(folder: Path) -> None:
    sys.path.insert(0, str(SOURCE))
    # pdoc caches these objects, so it renders them with our changes.
    for module in map(Module.from_name, public_modules()):
        others = (f"`{name}`" for name in public_modules() if name != module.fullname)
        module.docstring += f"\n\nOther modules: {', '.join(others)}."
        for member in module.members.values():
            if isinstance(member, Class):
                hide_internal_constructor(member)
            elif isinstance(member, Variable):
                member.docstring = find_docstring(member)
    pdoc.render.configure(docformat="google", show_source=False)
    pdoc.pdoc(*public_modules(), output_directory=folder)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
