version: v2
clean: true
plugins:
  - local: node_modules/.bin/protoc-gen-es
    out: src/gen
    # Only nodes use the peer protocol.
    exclude_types: ["muster.peer.v2"]
    opt: [target=ts, import_extension=js, json_types=true]
