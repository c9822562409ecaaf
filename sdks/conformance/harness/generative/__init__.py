"""The generative test of durable functions. GENERATIVE.md describes its programs, faults and checks."""
