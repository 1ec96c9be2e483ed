//! Takes the place of libfuzzer-sys when `cargo xtask ci` lints the fuzz targets, which it neither links nor runs.

/// Makes a function of the target's body.
#[macro_export]
macro_rules! fuzz_target {
    (|$input:ident: $type:ty| $body:expr) => {
        #[unsafe(no_mangle)]
        fn fuzz_one_input($input: $type) {
            $body
        }
    };
}
