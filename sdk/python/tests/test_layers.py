"""Each layer of the package imports only itself and the layers that it stands on."""

import ast
from importlib.util import resolve_name

import pytest

from kit import ROOT

PACKAGE = ROOT / "sdk/python/streamkeeper"
BELOW = {
    "_client": [],
    "streams": ["_client"],
    "_answers": ["_client"],
    "chats": ["_client", "_answers"],
    "convert": ["_client", "_answers", "chats"],
}


def imported_modules(file):
    package = ".".join(file.parent.relative_to(PACKAGE.parent).parts)
    for node in ast.walk(ast.parse(file.read_text())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{module}.{alias.name}" for alias in node.names)


def test_each_folder_with_code_is_a_layer():
    paths = [file.relative_to(PACKAGE) for file in PACKAGE.rglob("*.py")]
    assert {path.parts[0] for path in paths if len(path.parts) > 1} == set(BELOW)


@pytest.mark.parametrize("layer", BELOW)
def test_a_layer_imports_only_layers_below_it(layer):
    allowed = tuple(f"streamkeeper.{each}." for each in [layer, *BELOW[layer]])
    imports = [
        (file.name, module)
        for file in (PACKAGE / layer).rglob("*.py")
        for module in imported_modules(file)
        if module.startswith("streamkeeper")
    ]
    assert imports
    assert [each for each in imports if not each[1].startswith(allowed)] == []


def test_one_module_uses_the_private_exit_hook_of_threading():
    users = [file.name for file in PACKAGE.rglob("*.py") if "_register_atexit" in file.read_text()]
    assert len(users) <= 1
