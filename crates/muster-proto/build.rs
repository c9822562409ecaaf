//! Compiles `proto/` without an installed protoc, keeping the descriptors for gRPC reflection.

#[cfg(not(feature = "server"))]
fn main() {}

#[cfg(feature = "server")]
fn main() -> Result<(), Box<dyn std::error::Error>> {
    use std::path::{Path, PathBuf};

    // Cargo runs this script in the package directory. A relative path lets checkouts in different locations share
    // build artifacts.
    let root = PathBuf::from("../../proto");
    println!("cargo:rerun-if-changed={}", root.display());
    let mut files = vec![PathBuf::from("muster/peer/v2/peer.proto")];
    for entry in std::fs::read_dir(root.join("muster/v1"))? {
        files.push(Path::new("muster/v1").join(entry?.file_name()));
    }
    files.sort();
    let mut compiler = protox::Compiler::new([&root])?;
    compiler
        .include_source_info(true)
        .include_imports(true)
        .open_files(files)?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    // Box these rarely used fields so that they do not enlarge every message.
    let rare = [
        "JobSpec.wait_for",
        "Job.wait_for",
        "Job.event",
        "LeasedJob.event",
        "LeasedJob.failed_job",
        "AttemptReport.outcome.continued",
        "OpenBatchRequest.on_success",
        "OpenBatchRequest.on_complete",
        "OpenBatchRequest.on_failure",
    ];
    let generator = || {
        rare.iter()
            .fold(tonic_prost_build::configure().bytes("."), |builder, field| {
                builder.boxed(format!(".muster.v1.{field}"))
            })
    };
    generator().compile_fds(compiler.file_descriptor_set())?;
    // Generate the expected contents of `src/public.rs`, which a test compares with the checked-in file.
    let public = out.join("public");
    std::fs::create_dir_all(&public)?;
    compiler.include_source_info(false);
    std::fs::write(out.join("bare_descriptors.bin"), compiler.encode_file_descriptor_set())?;
    generator()
        .build_server(false)
        .build_transport(false)
        .out_dir(public)
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
