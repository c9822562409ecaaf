#!/bin/sh
# The conformance program, with its worker under `muster-jobs work`.
sdk=$(dirname "$0")/../..
[ "$1" = work ] || exec node "$sdk/examples/dist/conformance/main.js" "$1"
exec node "$sdk/dist/cli.js" work "$sdk/examples/dist/conformance/worker.js"
