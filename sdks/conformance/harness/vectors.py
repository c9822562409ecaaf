"""The shared test vectors of the encryption format."""

import json
from pathlib import Path

VECTORS = json.loads((Path(__file__).parent.parent / "encryption-vectors.json").read_text(encoding="utf-8"))
