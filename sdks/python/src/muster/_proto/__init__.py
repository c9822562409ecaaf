"""Generated from proto/muster/v1 by scripts/sdk-python. Do not edit."""
