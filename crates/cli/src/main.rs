//! The code is in the library, because Cargo compiles a library beside its dependencies, and a
//! binary only after them.

fn main() -> std::process::ExitCode {
    headwater::main()
}
