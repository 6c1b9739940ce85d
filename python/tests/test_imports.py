"""The package's modules form layers, so a reader needs only those below the one at hand."""

import ast
import graphlib
from pathlib import Path

import cairn

FOLDER = Path(cairn.__file__).parent


def imports_of(path):
    """It includes those inside functions, and those that only a type checker sees."""
    for node in ast.walk(ast.parse(path.read_text("utf8"))):
        if isinstance(node, ast.ImportFrom) and node.level:
            for name in [node.module] if node.module else [one.name for one in node.names]:
                yield name if (FOLDER / f"{name}.py").exists() else "__init__"


def test_no_modules_import_each_other():
    graph = {path.stem: set(imports_of(path)) for path in FOLDER.glob("*.py")}
    # For a circle, it raises an error that names the modules.
    order = list(graphlib.TopologicalSorter(graph).static_order())
    assert order.index("_attempt") < order.index("_worker") < order.index("_app")
